{
 "availability": 99.5,
 "latency": 95,
 "within": "1s",
 "silent_for": "10m",
 "notify": true,
 "notify_incidents": true,
 "services": {
  "checkout": {
   "availability": 99.99,
   "latency": "off"
  }
 }
}