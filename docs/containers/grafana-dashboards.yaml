apiVersion: 1
providers:
  - name: broker-trio
    type: file
    folder: Broker Trio
    folderUid: broker-trio
    options:
      path: /etc/grafana/dashboards
