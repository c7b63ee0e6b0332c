---
- name: Secure the host
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: secret_files.yml}

- name: End here if the command is linked, and no release must be activated
  ansible.builtin.meta: end_role
  when:
    - my_system.commands | product(['/broker-trio']) | map('join') | difference(runtime_links) | length == 0
    - "'active' in host_now.facts.units.values() or (wanted_release == host_now.facts.release and wanted_release in host_now.facts.releases)"

- name: Link broker-trio into the path
  ansible.builtin.file:
    path: "{{ command_directory }}/broker-trio"
    src: "{{ runtime_root }}/current/bin/broker-trio"
    state: link
    force: true
    follow: false
  loop: "{{ my_system.commands }}"
  loop_control: {loop_var: command_directory}
