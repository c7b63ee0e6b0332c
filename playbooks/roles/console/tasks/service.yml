---
- name: Start the console, or restart it if its files have changed
  rmq_files:
    apply:
      - name: console
        files: "{{ console_files }}"
        hashes: "{{ console_hashes if ansible_check_mode else {} }}"
        run:
          - systemctl daemon-reload
          - systemctl enable --quiet broker-trio-console.service
          - systemctl restart broker-trio-console.service
        holds: systemctl is-active --quiet broker-trio-console.service
  register: console_effect
