---
# For the plan, which compares them with those that the running proxy, console or canary has started with.
- name: Note the digests of each unit and its settings
  ansible.builtin.set_fact:
    common_wanted_files: >-
      {{ common_wanted_files | default({}) | combine({server.kind: {'release': wanted_release, 'files': common_server_digests}}) }}
  loop: "{{ hostvars | broker_trio.cluster.deployable_services(groups, inventory_hostname) }}"
  loop_control: {loop_var: server, label: "{{ server.kind }}"}
