"""Operations on imports, one file each. The rules are in `catalog.backups.import_requests`."""
