apiVersion: 1
datasources:
  - name: Broker Trio
    uid: broker-trio
    type: prometheus
    access: proxy
    url: http://prometheus:9090
    isDefault: true
    jsonData:
      timeInterval: 5s # Prometheus' scrape_interval
      httpMethod: POST
