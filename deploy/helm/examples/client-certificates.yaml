# Senders present certificates from your own CA. It needs the ConfigMap collectors-ca with the entry ca.pem.
tls: { enabled: true }
tenants: { shop: {} }
# Without edges, put these values under `core`.
edge:
  config:
    listen:
      client_certificates:
        ca_file: /etc/tributary-clients/ca.pem
        tenants: { collector.shop.example.com: shop }
  volumes: [{ name: clients, configMap: { name: collectors-ca } }]
  volumeMounts: [{ name: clients, mountPath: /etc/tributary-clients, readOnly: true }]
