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
        description: >-
          DNS names under which browsers reach the console, besides the host's name and address; they are added
          to the host's certificate.
      console_settings:
        type: dict
        default: {}
        description: Console settings by section; they override other variables.
