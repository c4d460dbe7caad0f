"""Queries of dashboards: our own Grafana dashboards, and those written for the Collector's span metrics."""
