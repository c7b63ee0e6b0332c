---
console_port: 9880
console_names: []
console_settings: {}
