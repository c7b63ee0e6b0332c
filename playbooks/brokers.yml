---
- name: Hosts
  ansible.builtin.import_playbook: hosts.yml
  vars:
    prepared: brokers

- name: Configure and start brokers
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  roles:
    - role: broker_trio.cluster.broker
  post_tasks:
    - name: Fail if a restart is not safe while a host is down
      ansible.builtin.import_tasks: tasks/check_restarts.yml
      tags: [broker_service]

    - name: Give slaves the new address of their master
      ansible.builtin.include_tasks: {file: tasks/follow_moved_master.yml, apply: {tags: [broker_service]}}
      loop: "{{ my_broker_instances | selectattr('instance', 'in', broker_stale | default([])) | list }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      when: moved_peers | length > 0
      vars:
        moved_peers: "{{ hostvars | broker_trio.cluster.other_replicas(groups['brokers'], broker_each.name, broker_each.id) }}"
      tags: [broker_service]

    # A broker registers at a nameserver's new address only after its restart below.
    - name: Wait until every broker is ready
      broker_trio.cluster.rmq_state:
        nameservers: "{{ hostvars | broker_trio.cluster.nameservers_of(groups['nameservers'] | difference(moved_nameservers)) }}"
        program: "{{ broker_program }}"
        members: "{{ hostvars | broker_trio.cluster.servers_of(groups, ansible_play_hosts, 'brokers') }}"
        all_nameservers: "{{ nameservers_are_up }}"
      register: brokers_today
      run_once: true
      tags: [broker_verify, broker_service]

    - name: End here if nothing must restart
      ansible.builtin.meta: end_host
      when: not (broker_stale | default([]) | length > 0 or restart_all | default(false))
      tags: [broker_service]

    - name: Sort brokers that need a restart by their current role
      ansible.builtin.group_by:
        key: "brokers_restart_{{ hostvars | broker_trio.cluster.current_role(inventory_hostname, brokers_today.roles) }}"
      changed_when: false
      tags: [broker_service]

- name: Restart changed brokers one at a time, slaves first
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['brokers_restart_learner', 'brokers_restart_slave', 'brokers_restart_master']) }}"
  order: inventory
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  max_fail_percentage: 0
  become: true
  vars_files: [vars/cluster.yml]
  tags: [broker_service]
  tasks:
    - name: Restart each changed instance
      ansible.builtin.include_tasks: {file: tasks/restart_broker.yml, apply: {tags: [broker_service]}}
      loop: "{{ my_broker_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      when: broker_each.instance in broker_stale | default([]) or restart_all | default(false)

- name: Remove floating addresses that the inventory no longer has
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tags: [broker_service]
  tasks:
    - name: Skip hosts without an address to remove
      ansible.builtin.meta: end_host
      when: host_now.facts.floating | length == 0 and hostvars[inventory_hostname] | broker_trio.cluster.removed_pair_addresses | length == 0

    - name: Remove the floating addresses
      ansible.builtin.import_tasks: tasks/remove_floating.yml
      vars:
        floating_gone: "{{ my_broker_instances | map(attribute='instance') | intersect(host_now.facts.floating) | difference(my_floating) }}"

    - name: Remove the addresses from the certificates
      ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: secret_files.yml}
      vars: {secrets_moment: restarted}
      when: hostvars[inventory_hostname] | broker_trio.cluster.removed_pair_addresses | length > 0
