"""Whether the APIs behind the web UI find incidents, name their causes, and stay silent otherwise."""
