---
- name: Look for Grafana
  ansible.builtin.command:
    argv: [systemctl, cat, grafana-server.service]
  register: grafana_unit
  changed_when: false
  check_mode: false
  failed_when: false # it is missing on a new host

- name: Install or maintain Grafana
  ansible.builtin.include_tasks:
    file: grafana_install.yml
    apply: {tags: [grafana_install, grafana_configure, grafana_service, grafana_verify]}
  when: grafana_unit.rc == 0 or grafana_install | bool or grafana_package | length > 0

- name: Report what is left to the operator
  ansible.builtin.debug:
    msg: >-
      {{ 'this Grafana was installed by somebody else, so it keeps its password and home page; -e monitoring_replace_files=true sets ours'
         if grafana_is_there else 'no Grafana here, so its dashboards are skipped: set grafana_install, or grafana_url' }}
  when: not grafana_is_ours and (grafana_install | bool or not (grafana_is_there or grafana_url))

- name: End here without Grafana
  ansible.builtin.meta: end_role
  when: not grafana_is_there
