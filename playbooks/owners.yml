---
# Shows the master of each pair. Playbooks that switch masters import it last.
- name: Show the master of each pair
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tasks:
    - name: Find a host that can query the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Query every pair
      ansible.builtin.import_tasks: tasks/ask_pairs.yml

    - name: Show the master of each pair
      ansible.builtin.debug:
        msg: >-
          {{ pairs_asked.results | broker_trio.cluster.pair_statuses(hostvars | broker_trio.cluster.all_instances(groups['brokers']))
          | broker_trio.cluster.pair_lines }}
      run_once: true
