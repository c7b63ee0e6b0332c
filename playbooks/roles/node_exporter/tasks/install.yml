---
- name: Copy the packages to a host without a network
  ansible.builtin.copy:
    src: "{{ node_exporter_debs }}/"
    dest: "{{ node_exporter_folder }}/"
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: node_exporter_debs | length > 0 and not ansible_check_mode

- name: Install the package if it is missing
  rmq_debs:
    packages: [prometheus-node-exporter]
    folder: "{{ node_exporter_folder if node_exporter_debs | length > 0 else '' }}"
  register: node_exporter_is
