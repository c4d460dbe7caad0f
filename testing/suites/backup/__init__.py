"""Backups, restores, and the Parquet export."""
