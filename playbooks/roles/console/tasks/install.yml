---
- name: Install the unit
  rmq_files:
    files:
      - path: "{{ console_files[0] }}"
        content: "{{ console_texts[0] }}"
        validate: systemd-analyze verify --man=no --recursive-errors=no %s
