---
# Adds what is new in the inventory: a nameserver, pairs, or more brokers on a host.
# For a new nameserver all brokers and nameservers restart, one at a time. Clients keep the nameservers that they know.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  vars:
    preflight_needs_all: every host must learn of the change
    preflight_needs_bundle: "{{ takes_bundle and (runtime_release | default('')) | length == 0 }}"
    preflight_more: "{{ hostvars | broker_trio.cluster.placement_problems(groups) }}"

- name: Plan the addition and check that the cluster is healthy
  hosts: nameservers:brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: &scale_out
    # Computed; not for operators to set.
    scale_has_pairs: "{{ hostvars | broker_trio.cluster.all_instances(groups['brokers']) | selectattr('id', 'gt', 0) | list | length > 0 }}"
    scale_all: "{{ groups['nameservers'] | union(groups['brokers']) }}"
    scale_running: "{{ hostvars | broker_trio.cluster.deployed_hosts(scale_all) }}"
    scale_added: "{{ hostvars | broker_trio.cluster.scale_additions(groups['nameservers'], groups['brokers']) }}"
  tags: [always]
  tasks:
    # Shows a nameserver that an interrupted run has started, and that brokers do not know yet.
    - name: List the brokers registered at each nameserver
      broker_trio.cluster.rmq_state:
        kind: nameserver
        nameservers: "{{ nameserver_addresses }}"
        address: "{{ my_nameserver.address }}"
        program: "{{ broker_program }}"
        expect: anything
      when: "'nameservers' in group_names"
      check_mode: false
      register: scale_seen

    - name: Ask the nameservers that leave
      broker_trio.cluster.rmq_state:
        kind: nameserver
        nameservers: "{{ scale_added.removed }}"
        address: "{{ scale_added.removed[0] }}"
        program: "{{ broker_program }}"
        expect: anything
      delegate_to: "{{ scale_running[0] | default(inventory_hostname) }}"
      when: scale_added.removed | length > 0
      run_once: true
      check_mode: false
      register: scale_leaving

    - name: Fail if nothing can be added
      ansible.builtin.assert:
        that: scale_problems | length == 0
        fail_msg: "{{ scale_problems | join('\n') }}"
        quiet: true
      run_once: true
      vars:
        scale_problems: >-
          {{ hostvars | broker_trio.cluster.scale_problems(scale_all, ansible_play_hosts_all, scale_added, scale_has_pairs, scale_needs_new | default(true))
             + scale_added | broker_trio.cluster.nameserver_removal_problems(groups['nameservers'], scale_leaving.seen | default({})) }}

    - name: Show the plan
      ansible.builtin.debug:
        msg: "{{ hostvars | broker_trio.cluster.scale_plan(scale_all, scale_added) }}"
      run_once: true

    - name: Fail if a pair is not healthy
      broker_trio.cluster.rmq_state:
        nameservers: "{{ hostvars | broker_trio.cluster.nameservers_of(groups['nameservers'] | difference(scale_added.nameservers)) }}"
        address: "{{ broker_each.address }}"
        http: "{{ broker_each.http }}"
        broker_name: "{{ broker_each.name }}"
        pair: "{{ hostvars | broker_trio.cluster.peer_of(groups['brokers'], broker_each.name, broker_each.id) | length > 0 }}"
        program: "{{ broker_program }}"
        timeout: 30
      loop: "{{ my_broker_instances | rejectattr('instance', 'in', scale_added.instances) }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      check_mode: false # check mode refuses, too

- name: Hosts
  ansible.builtin.import_playbook: hosts.yml

- name: Start the new nameserver
  hosts: nameservers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: *scale_out
  tags: [nameserver_service]
  tasks:
    - name: Start the service
      ansible.builtin.include_role:
        name: broker_trio.cluster.nameserver
      when: inventory_hostname in scale_added.nameservers

- name: Check the configuration of running brokers
  hosts: brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: *scale_out
  tags: [broker_service]
  tasks:
    - name: Configure brokers on hosts where all of them run
      ansible.builtin.include_role:
        name: broker_trio.cluster.broker
      when:
        - scale_added.nameservers | length > 0
        - my_broker_instances | selectattr('instance', 'in', scale_added.instances) | length == 0

    - name: Sort the brokers that need a restart by their current role
      ansible.builtin.include_tasks: {file: tasks/sort_brokers.yml, apply: {tags: [broker_service]}}
      vars: {restart_groups: scale_restart}

- name: Restart running brokers one at a time, slaves first
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['scale_restart_slave', 'scale_restart_master']) }}"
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
      when: broker_each.instance in broker_stale | default([])

- name: Nameservers
  ansible.builtin.import_playbook: nameservers.yml

- name: Brokers
  ansible.builtin.import_playbook: brokers.yml

- name: Topics and groups
  ansible.builtin.import_playbook: topics.yml
  vars:
    topics_brokers: "{{ (hostvars | broker_trio.cluster.scale_additions(groups['nameservers'], groups['brokers'])).brokers }}"

- name: Proxies
  ansible.builtin.import_playbook: proxies.yml

- name: Monitoring
  ansible.builtin.import_playbook: monitoring.yml

- name: Consoles
  ansible.builtin.import_playbook: consoles.yml

- name: Canaries
  ansible.builtin.import_playbook: canaries.yml

- name: Check that all nameservers agree
  hosts: nameservers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: *scale_out
  tags: [scale_out_verify]
  tasks:
    - name: Compare the nameservers
      broker_trio.cluster.rmq_state:
        kind: nameserver
        nameservers: "{{ nameserver_addresses }}"
        address: "{{ my_nameserver.address }}"
        http: "{{ my_nameserver.http }}"
        program: "{{ broker_program }}"

    - name: Count the brokers of each topic
      ansible.builtin.command:
        argv: ["{{ broker_program }}", topic, list, --long, -n, "{{ nameserver_addresses | join(';') }}", --json]
      register: scale_topics
      changed_when: false
      check_mode: false
      failed_when: false
      run_once: true

    - name: Show how clients pick up the addition
      ansible.builtin.debug:
        msg: "{{ scale_topics.stdout | default('') | broker_trio.cluster.scale_summary(scale_added, scale_declared, scale_reserved) }}"
      vars:
        scale_declared: "{{ topics | default([]) | broker_trio.cluster.normalized_entries('topics') }}"
        scale_reserved: "{{ hostvars | broker_trio.cluster.reserved_brokers(groups) }}"
      run_once: true
      when: not ansible_check_mode
