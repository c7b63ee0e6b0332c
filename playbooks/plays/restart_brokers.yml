---
# Restarts the plan's brokers, and then removes the addresses that they needed until then.
- name: Rolling restart
  ansible.builtin.import_playbook: restart.yml
  vars: {restart_kind: broker}
  tags: [broker_service]

- name: Remove floating addresses that the inventory no longer has
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [../vars/cluster.yml]
  tags: [broker_service]
  tasks:
    - name: Skip hosts without an address to remove
      ansible.builtin.meta: end_host
      when: host_now.facts.floating | length == 0 and hostvars[inventory_hostname] | broker_trio.cluster.removed_pair_addresses | length == 0

    - name: Remove the floating addresses
      ansible.builtin.import_tasks: ../tasks/remove_floating.yml
      vars:
        floating_gone: "{{ my_broker_instances | map(attribute='instance') | intersect(host_now.facts.floating) | difference(my_floating) }}"

    - name: Remove the addresses from the certificates
      ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: secret_files.yml}
      vars: {secrets_moment: restarted}
      when: hostvars[inventory_hostname] | broker_trio.cluster.removed_pair_addresses | length > 0
