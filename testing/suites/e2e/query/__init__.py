"""What a node answers: queries, scrapes, rules and the web UI's API."""
