{
 "memory": "50%",
 "web_ui": {
  "external_url": "https://example.com"
 },
 "oidc": {
  "issuer": "https://example.com",
  "client_id": "tributary",
  "groups": {
   "team": {
    "tenants": [
     "shop"
    ],
    "scopes": [
     "read",
     "write"
    ]
   },
   "platform": {
    "operator": "read_only"
   }
  }
 },
 "destinations": {
  "vendor": {
   "endpoint": "https://example.com",
   "protocol": "http",
   "signals": [
    "traces",
    "logs",
    "metrics"
   ],
   "tenants": [
    "shop"
   ],
   "sampled": true,
   "compression": "gzip",
   "max_request_size": "1MiB",
   "concurrency": 4,
   "keep": [
    {
     "attributes": {
      "tier": "gold"
     }
    }
   ],
   "drop": [
    {
     "name": "GET /ready"
    },
    {
     "body": "ping"
    },
    {
     "severity_below": "info"
    }
   ],
   "attributes": {
    "remove": [
     "http.*"
    ],
    "hash": [
     "user.id"
    ],
    "rename": {
     "env": "stage"
    },
    "add": {
     "site": "7"
    }
   },
   "mask": [
    {
     "pattern": "[0-9]{16}",
     "replacement": "card",
     "except": [
      "k8s.*"
     ]
    },
    {
     "pattern": ".+",
     "keys": [
      "pin"
     ]
    }
   ],
   "truncate": {
    "*": "2KiB"
   },
   "headers": {
    "X-Token": "${env:TOKEN}"
   },
   "basic_auth": {
    "username": "tributary",
    "password": "${file:password}"
   },
   "tls": {
    "ca_file": "ca.pem",
    "cert_file": "client.pem",
    "key_file": "client.key"
   },
   "proxy_url": "http://localhost:3128",
   "timeout": "1m30s"
  },
  "signed": {
   "endpoint": "https://example.com",
   "protocol": "http",
   "sigv4": {
    "region": "eu-west-1",
    "service": "aps"
   }
  }
 },
 "remote_write": {
  "vendor": {
   "url": "https://example.com",
   "match": [
    "up"
   ],
   "tenant": "shop",
   "version": "2.0",
   "delay": "30s",
   "max_wait": "10m",
   "resend": "1m",
   "headers": {
    "X-Token": "${env:TOKEN}"
   },
   "basic_auth": {
    "username": "tributary",
    "password": "${file:password}"
   },
   "tls": {
    "ca_file": "ca.pem",
    "cert_file": "client.pem",
    "key_file": "client.key"
   },
   "proxy_url": "http://localhost:3128",
   "timeout": "1m30s"
  },
  "signed": {
   "url": "https://example.com",
   "match": [
    "up"
   ],
   "tenant": "shop",
   "version": "2.0",
   "delay": "30s",
   "max_wait": "10m",
   "resend": "1m",
   "sigv4": {
    "region": "eu-west-1",
    "service": "aps"
   }
  }
 },
 "rules": {
  "alertmanagers": [
   {
    "url": "https://example.com",
    "tenants": [
     "shop"
    ],
    "headers": {
     "X-Token": "${env:TOKEN}"
    },
    "basic_auth": {
     "username": "tributary",
     "password": "${file:password}"
    },
    "tls": {
     "ca_file": "ca.pem",
     "cert_file": "client.pem",
     "key_file": "client.key"
    },
    "proxy_url": "http://localhost:3128",
    "timeout": "1m30s"
   },
   {
    "url": "https://example.com/signed",
    "sigv4": {
     "region": "eu-west-1",
     "service": "aps"
    }
   }
  ]
 },
 "local_copy": {
  "retention": "3d",
  "alertmanagers": [
   {
    "url": "https://example.com"
   }
  ],
  "webhooks": [
   {
    "url": "https://example.com"
   }
  ]
 }
}