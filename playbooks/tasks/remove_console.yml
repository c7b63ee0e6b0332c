---
- name: Check for the console's unit
  ansible.builtin.stat:
    path: /etc/systemd/system/broker-trio-console.service
  register: console_left

- name: Stop the console
  ansible.builtin.systemd_service:
    name: broker-trio-console.service
    state: stopped
    enabled: false
  when: console_left.stat.exists

- name: Remove the console's unit and settings
  rmq_gone:
    paths:
      - /etc/systemd/system/broker-trio-console.service
      - /etc/broker-trio/console
      - /etc/broker-trio/.applied/console
