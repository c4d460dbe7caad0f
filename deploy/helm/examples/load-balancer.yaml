# OTLP from outside of Kubernetes, through a cloud's load balancer. It needs the Secret tributary-tls, with a certificate
# for the names that clients use.
tls: { enabled: true, secretName: tributary-tls }
edge:
  service:
    type: LoadBalancer
    loadBalancerSourceRanges: [203.0.113.0/24]   # the addresses of the clients
