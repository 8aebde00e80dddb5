"""Operations on bulk puts, one file each. The rules are in `catalog.backups.bulk_puts`."""
