# Single sign-on. It needs the Secret tributary-oidc with the entry client-secret.
core:
  config:
    web_ui:
      external_url: https://tributary.example.com
    oidc:
      issuer: https://login.example.com/realms/company
      client_id: tributary
      client_secret: ${file:/etc/tributary-oidc/client-secret}
      groups:
        platform: { operator: full }
  volumes: [{ name: oidc, secret: { secretName: tributary-oidc } }]
  volumeMounts: [{ name: oidc, mountPath: /etc/tributary-oidc, readOnly: true }]
