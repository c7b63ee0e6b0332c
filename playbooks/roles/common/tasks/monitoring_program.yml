---
# Installs the program that `archive` describes: as the package with its unit's name, or from its release archive.
# local_debs is a directory of packages on the controller, or empty.
- name: Fail if the package directory is empty
  ansible.builtin.assert:
    that: query('ansible.builtin.fileglob', local_debs ~ '/*.deb') | length > 0
    fail_msg: "{{ archive.name }}_debs: {{ local_debs }} has no .deb file; put {{ archive.unit }} and its dependencies there"
    quiet: true
  when: local_debs | length > 0

- name: Copy the packages to a host without a network
  ansible.builtin.copy:
    src: "{{ local_debs }}/"
    dest: /var/cache/broker-trio/debs/{{ archive.name }}/
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: local_debs | length > 0 and my_system.monitoring == 'packages' and not ansible_check_mode

- name: Install the package if it is missing
  broker_trio.cluster.rmq_debs:
    packages: ["{{ archive.unit }}"]
    folder: "{{ '/var/cache/broker-trio/debs/' ~ archive.name if local_debs | length > 0 else '' }}"
  when: my_system.monitoring == 'packages'

- name: Install from the release archive
  ansible.builtin.include_tasks: archive.yml
  when: my_system.monitoring == 'archives'
