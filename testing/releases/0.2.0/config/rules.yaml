{
 "groups": [
  {
   "name": "constants",
   "interval": "10s",
   "query_offset": "1s",
   "limit": 10,
   "on_edges": true,
   "labels": {
    "team": "shop"
   },
   "rules": [
    {
     "record": "recorded",
     "expr": "vector(42)",
     "labels": {
      "kind": "constant"
     }
    },
    {
     "alert": "Firing",
     "expr": "vector(1)",
     "keep_firing_for": "1h"
    },
    {
     "alert": "Pending",
     "expr": "vector(2)",
     "for": "1d",
     "annotations": {
      "summary": "{{ $value }}"
     }
    }
   ]
  }
 ]
}