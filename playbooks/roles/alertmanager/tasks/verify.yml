---
- name: Warn that no receiver gets alerts
  ansible.builtin.debug:
    msg: "alertmanager_page is empty: alerts of severity page fire but notify no one"
  when: alertmanager_page | length == 0
  run_once: true
