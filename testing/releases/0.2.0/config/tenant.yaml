{
 "name": "configured",
 "revision": null,
 "retention": {
  "raw": "30d",
  "minutes": "9w",
  "hours": "2y",
  "exemplars": "7d",
  "samples": "90d"
 },
 "limits": {
  "spans_per_second": 50000,
  "samples_per_second": 20000,
  "label_sets": 100000,
  "concurrent_queries": 4,
  "active_series": 900000,
  "label_values": 3000,
  "label_name_length": 100,
  "label_value_length": 500,
  "labels_per_series": 20,
  "labels_per_info_series": 40,
  "rules": 100,
  "rule_bytes": 65536
 },
 "metrics": {
  "names": {
   "namespaces": [
    "requests"
   ],
   "bare": true,
   "span_name_label": "operation",
   "listed": [
    "otel"
   ]
  },
  "job": true,
  "cutover": "2021-01-01T00:00:00Z",
  "dimensions": [
   "http.route",
   {
    "name": "tier",
    "default": "free"
   },
   {
    "glob": "http.request.*"
   }
  ],
  "exclude_dimensions": [
   "span.kind"
  ],
  "histogram": {
   "bounds": [
    "500us",
    "50ms",
    "5s"
   ]
  },
  "name_by_conventions": true,
  "replace": [
   {
    "pattern": "\\?.*",
    "with": ""
   }
  ],
  "rename": [
   {
    "from": "order \\d+",
    "to": "order"
   }
  ],
  "drop": [
   {
    "service": "gateway",
    "span_name": "GET .*",
    "attributes": {
     "tier": "gold"
    }
   },
   {
    "span_kind": "SPAN_KIND_INTERNAL"
   }
  ],
  "templates": "propose",
  "sampling": {
   "attribute": "sample_rate",
   "services": {
    "cart": 0.1
   },
   "min_probability": 0.01
  },
  "instances": false,
  "dependencies": false,
  "llm_tokens": false,
  "prices": [
   {
    "model": "large",
    "from": "2021-01-01",
    "input": 3,
    "cache_read": 1,
    "cache_write": 4,
    "output": 9
   }
  ],
  "sums": [
   {
    "name": "bytes",
    "attribute": "size",
    "labels": [
     "tier"
    ],
    "keep": {
     "service": "gateway",
     "span_name": "GET .*",
     "attributes": {
      "tier": "gold"
     }
    },
    "drop": [
     {
      "service": "gateway",
      "span_name": "GET .*",
      "attributes": {
       "tier": "gold"
      }
     }
    ]
   }
  ]
 },
 "tail_sampling": {
  "policies": [
   {
    "errors": true,
    "slower_than": "500ms",
    "keep": "50%",
    "service": "gateway",
    "span_name": "GET .*",
    "attributes": {
     "tier": "gold"
    }
   },
   {
    "spans_per_second": 100
   }
  ],
  "wait": "2m",
  "exemplars": false
 },
 "otlp_metrics": {
  "promote_resource_attributes": [
   "tier"
  ],
  "drop_metrics": [
   "jvm_.*"
  ],
  "drop_labels": [
   "user"
  ]
 },
 "ha_pairs": {
  "cluster_label": "prometheus",
  "replica_label": "prometheus_replica"
 }
}