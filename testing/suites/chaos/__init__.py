"""Runs testing/chaos: kills, power cuts and disk faults."""
