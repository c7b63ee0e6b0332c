---
argument_specs:
  main:
    short_description: The gRPC proxy, on the hosts of the group `proxies` or, without that group, on the nameservers'.
    options:
      grpc_proxy_port:
        type: int
        default: 8081
        description: Port for gRPC clients; HTTP uses this port + 2.
      grpc_proxy_names:
        type: list
        elements: str
        default: []
        description: DNS names that clients use, such as that of a load balancer; they go into the host's certificate.
      grpc_proxy_worker_per_core:
        type: bool
        default: false
        description: Run a worker for each core of the host, as far as its memory has 448 MiB for each. `init` sets it for hosts that run only a proxy.
      grpc_proxy_settings:
        type: dict
        default: {}
        description: "Proxy settings by section, such as `{workers: 4}`; they override other variables."
