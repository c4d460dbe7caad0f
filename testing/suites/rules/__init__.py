"""Recording rules, alerts and SLOs, with a real Alertmanager."""
