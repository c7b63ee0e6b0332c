---
- name: Copy the packages to a host without a network
  ansible.builtin.copy:
    src: "{{ node_exporter_debs }}/"
    dest: "{{ node_exporter_directory }}/"
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: node_exporter_debs | length > 0 and my_system.monitoring == 'packages' and not ansible_check_mode

- name: Install the package if it is missing
  broker_trio.cluster.rmq_debs:
    packages: [prometheus-node-exporter]
    folder: "{{ node_exporter_directory if node_exporter_debs | length > 0 else '' }}"
  when: my_system.monitoring == 'packages'

- name: Install from the release archive
  ansible.builtin.include_tasks: {file: "{{ role_path }}/../../tasks/archive.yml", apply: {tags: [node_exporter_install]}}
  vars: {archive: "{{ node_exporter_archive }}"}
  when: my_system.monitoring == 'archives'
