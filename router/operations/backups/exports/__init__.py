"""Operations on exports, one file each. The rules are in `catalog.backups.export_requests`."""
