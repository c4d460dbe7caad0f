"""Backups, restores, and the table for analysts."""
