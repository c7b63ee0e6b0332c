---
- name: Copy the packages to a host without a network
  ansible.builtin.copy:
    src: "{{ prometheus_debs }}/"
    dest: "{{ prometheus_folder }}/"
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: prometheus_debs | length > 0 and not ansible_check_mode

- name: Install the package if it is missing
  rmq_debs:
    packages: [prometheus]
    folder: "{{ prometheus_folder if prometheus_debs | length > 0 else '' }}"
  register: prometheus_is
