---
- name: Copy the packages to a host without a network
  ansible.builtin.copy:
    src: "{{ prometheus_debs }}/"
    dest: "{{ prometheus_directory }}/"
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: prometheus_debs | length > 0 and my_system.monitoring == 'packages' and not ansible_check_mode

- name: Install the package if it is missing
  broker_trio.cluster.rmq_debs:
    packages: [prometheus]
    folder: "{{ prometheus_directory if prometheus_debs | length > 0 else '' }}"
  when: my_system.monitoring == 'packages'

- name: Install from the release archive
  ansible.builtin.include_tasks: {file: "{{ role_path }}/../../tasks/archive.yml", apply: {tags: [prometheus_install]}}
  vars: {archive: "{{ prometheus_archive }}"}
  when: my_system.monitoring == 'archives'
