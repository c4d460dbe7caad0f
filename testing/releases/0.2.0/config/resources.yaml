{
 "kind": "List",
 "items": [
  {
   "apiVersion": "monitoring.coreos.com/v1",
   "kind": "PrometheusRule",
   "metadata": {
    "name": "shop"
   },
   "spec": {
    "groups": [
     {
      "name": "resource",
      "rules": [
       {
        "record": "from_resource",
        "expr": "vector(3)"
       }
      ]
     }
    ]
   },
   "status": {}
  }
 ]
}