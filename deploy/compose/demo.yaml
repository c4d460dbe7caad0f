# Added to compose.yaml, this gives both edges the traffic of a small shop.
services:
  edge-eu:
    command: edge --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/edge-eu --demo
  edge-us:
    command: edge --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/edge-us --demo --demo-seed 2
