---
- name: Install the unit
  rmq_files:
    files:
      - path: "{{ server.unit_file }}"
        content: "{{ server_texts[0] }}"
        validate: systemd-analyze verify --man=no --recursive-errors=no %s
