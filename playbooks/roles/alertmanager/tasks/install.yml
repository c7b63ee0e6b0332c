---
- name: Copy the packages to a host without a network
  ansible.builtin.copy:
    src: "{{ alertmanager_debs }}/"
    dest: "{{ alertmanager_folder }}/"
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: alertmanager_debs | length > 0 and not ansible_check_mode

- name: Install the package if it is missing
  rmq_debs:
    packages: [prometheus-alertmanager]
    folder: "{{ alertmanager_folder if alertmanager_debs | length > 0 else '' }}"
  register: alertmanager_is
