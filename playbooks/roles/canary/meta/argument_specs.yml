---
argument_specs:
  main:
    short_description: The canary, on the hosts of the group `canaries` or, without that group, on the monitors.
    options:
      canary_port:
        type: int
        default: 9882
        description: Port of the canary's metrics; HTTPS unless tls_mode is disabled.
      canary_settings:
        type: dict
        default: {}
        description: Canary settings by section; they override other variables.
