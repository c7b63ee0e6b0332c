---
grpc_proxy_port: 8081
grpc_proxy_names: []
grpc_proxy_settings: {}
