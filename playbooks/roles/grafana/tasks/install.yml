---
- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ grafana_package }}/"
    dest: "{{ grafana_folder }}/"
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: grafana_package | length > 0 and not ansible_check_mode

- name: Install Grafana if it is missing and a package is given
  rmq_debs:
    packages: [grafana]
    folder: "{{ grafana_folder if grafana_package | length > 0 else '' }}"
    install: "{{ grafana_package | length > 0 }}"
  register: grafana_is

- name: Report that dashboards are skipped
  ansible.builtin.debug:
    msg: "{{ inventory_hostname }} has no Grafana and grafana_package is not set: its dashboards are skipped"
  when: grafana_is.versions | length == 0 and not grafana_is is changed
