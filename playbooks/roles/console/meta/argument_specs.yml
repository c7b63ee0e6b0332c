---
argument_specs:
  main:
    short_description: The web console, on the hosts of the group `consoles`.
    options:
      console_port:
        type: int
        default: 9880
        description: Port for browsers; HTTPS unless tls_mode is disabled.
      console_names:
        type: list
        elements: str
        default: []
        description: DNS names that people type, beside the host's name and address; they go into its certificate too.
      console_settings:
        type: dict
        default: {}
        description: Console settings by section; they override other variables.
