"""Cores and edges as separate processes: replication, membership, upgrades, API keys and tenants."""
