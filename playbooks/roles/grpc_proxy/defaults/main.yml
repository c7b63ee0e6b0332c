---
grpc_proxy_port: 8081
grpc_proxy_names: []
grpc_proxy_worker_per_core: false
grpc_proxy_settings: {}
