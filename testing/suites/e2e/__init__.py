"""The binary's behaviour as users see it. The gate runs this suite against the unoptimised build."""
