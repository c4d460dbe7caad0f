"""Real SDKs and Collectors send spans while nodes fail and clusters change. Each span must count once."""
