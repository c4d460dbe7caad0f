# The API key of the agent in prometheus-agent/agent.yaml. It needs the Secret prometheus-agent with the entry key.
apiKeys:
  prometheus-agent: { secretName: prometheus-agent, key: key, tenants: [default], scopes: [write] }
