---
# Grafana's key expires and is replaced every few years. dnf fetches the new one by itself, and apt does not.
- name: Look for the repository that the playbooks have added
  ansible.builtin.stat:
    path: "{{ grafana_key_file }}"
  register: common_grafana_key_found

- name: Renew the key of Grafana's repository
  ansible.builtin.get_url:
    url: "{{ grafana_key_url }}"
    dest: "{{ grafana_key_file }}"
    mode: "0644"
    force: true
  register: common_grafana_key_renewed
  ignore_errors: true # the old key may still be valid
  when: common_grafana_key_found.stat.exists and not ansible_check_mode

- name: Report a key that was not renewed
  ansible.builtin.debug:
    msg: "the key of Grafana's repository was not renewed: {{ common_grafana_key_renewed.msg }}"
  when: common_grafana_key_renewed is failed
