# Edges that forward to cores elsewhere. The Secret has a token from `tributary ctl edge token` in its entry `token`.
core:
  enabled: false
edge:
  join:
    addresses: [core-1.example.com:7444, core-2.example.com:7444, core-3.example.com:7444]
    secretName: tributary-join
