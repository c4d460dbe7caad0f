{
 "sources": {
  "bus": {
   "kafka": {
    "brokers": [
     "localhost:9092"
    ],
    "topics": {
     "traces": "spans"
    },
    "tls": {
     "ca_file": "ca.pem",
     "cert_file": "client.pem",
     "key_file": "client.key"
    },
    "sasl": {
     "mechanism": "SCRAM-SHA-512",
     "username": "tributary",
     "password": "${env:PASSWORD}"
    },
    "properties": {
     "session.timeout.ms": "120000"
    }
   },
   "signals": [
    "traces"
   ],
   "tenant": "shop",
   "group_id": "edges",
   "encoding": "otlp_json",
   "initial_offset": "latest"
  }
 },
 "destinations": {
  "archive": {
   "kafka": {
    "brokers": [
     "localhost:9094"
    ]
   }
  }
 }
}