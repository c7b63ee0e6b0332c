---
- name: Link broker-trio into the path
  ansible.builtin.file:
    path: "{{ command_folder }}/broker-trio"
    src: "{{ runtime_root }}/current/bin/broker-trio"
    state: link
    force: true
    follow: false
  loop: "{{ my_system.commands }}"
  loop_control: {loop_var: command_folder}
  when: host_now.facts.links[command_folder ~ '/broker-trio'] | default('') != runtime_root ~ '/current/bin/broker-trio'

- name: Secure the host
  ansible.builtin.import_tasks: ../../../tasks/secret_files.yml
