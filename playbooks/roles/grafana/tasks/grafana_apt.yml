---
# Installs Grafana with apt.
- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ grafana_package }}/"
    dest: "{{ grafana_directory }}/"
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: not grafana_from_repository and not ansible_check_mode

# Before the source: one that cannot be verified would break every apt-get update on this host.
- name: Fetch the key of Grafana's repository
  ansible.builtin.get_url:
    url: "{{ grafana_key_url }}"
    dest: "{{ grafana_key_file }}"
    mode: "0644"
    force: true
  register: grafana_key_fetched
  ignore_errors: true # the role reports it
  when: grafana_from_repository and not ansible_check_mode

- name: Add Grafana's repository
  broker_trio.cluster.rmq_files:
    files:
      - path: "{{ grafana_source_file }}"
        content: |
          # Written by broker-trio's playbooks.
          deb [signed-by={{ grafana_key_file }}] {{ grafana_repository_url }} stable main
  when: grafana_from_repository and grafana_key_fetched is not failed

- name: Install Grafana
  broker_trio.cluster.rmq_debs:
    packages: ["{{ my_system.grafana.package }}"]
    folder: "{{ '' if grafana_from_repository else grafana_directory }}"
  register: grafana_installed
  ignore_errors: "{{ grafana_from_repository }}" # the role reports it
  when: grafana_key_fetched is not failed
