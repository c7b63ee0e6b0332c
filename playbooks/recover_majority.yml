---
# Recovers from the loss of most nameservers' hosts. Says what may be lost, then needs -e accept_loss=true -e reason='…'.
# While the inventory has the lost hosts, the survivors serve alone. With new hosts in their place, it rebuilds the cluster.
- name: Find the surviving hosts
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers']) }}"
  gather_facts: false
  any_errors_fatal: false # lost hosts are expected
  ignore_unreachable: true
  become: true
  vars_files: [vars/cluster.yml]
  tasks:
    - name: Read each host
      broker_trio.cluster.rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
        paths: "{{ my_broker_instances | map(attribute='data') | list }}"
      register: survivor_read

    - name: Note the replicas whose stores exist
      ansible.builtin.set_fact:
        survivor_stores: "{{ my_broker_instances | selectattr('data', 'in', survivor_read.facts.stores | default([])) | map(attribute='address') | list }}"

    - name: Leave hosts that are down out of later plays
      ansible.builtin.group_by:
        key: hosts_down
      changed_when: false
      when: survivor_read is unreachable

    - name: Fail if no host of the cluster has survived
      ansible.builtin.assert:
        that: ansible_play_hosts | map('extract', hostvars, 'survivor_read') | map('broker_trio.cluster.can_query_cluster') is any
        fail_msg: "no deployed host responds: check ssh, or run the playbook recover"
        quiet: true
      any_errors_fatal: true
      run_once: true

- name: Serve from the surviving replicas
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    missing_hosts: "{{ (groups['nameservers'] + groups['brokers']) | difference(ansible_play_hosts) | sort }}"
  tasks:
    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Find a host that can query the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Plan the recovery
      broker_trio.cluster.rmq_survivors: &survivors
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        instances: "{{ hostvars | broker_trio.cluster.all_instances(groups['brokers']) }}"
        stored: "{{ ansible_play_hosts | map('extract', hostvars, 'survivor_stores') | flatten }}"
        reason: "{{ reason | default('none given', true) }}"
      register: survivors_plan
      check_mode: true
      changed_when: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Show the plan, and what may be lost
      ansible.builtin.debug:
        msg: "{{ survivors_plan.lines }}"
      run_once: true

    - name: Fail unless the loss is accepted
      ansible.builtin.assert:
        that: accept_loss | default(false) | bool and reason | default('') | string | length > 0
        fail_msg: "nothing was changed. Make sure that the lost hosts are off, then add -e accept_loss=true -e reason=WHY"
        quiet: true
      run_once: true
      when: survivors_plan.promoted | length > 0 and not ansible_check_mode

    - name: Promote the surviving replicas
      broker_trio.cluster.rmq_survivors: *survivors
      delegate_to: "{{ asking_host }}"
      run_once: true
      when: survivors_plan.promoted | length > 0

    - name: Show the new masters
      ansible.builtin.debug:
        msg: "done: promoted {{ survivors_plan.promoted | join(', ') }}, with one copy"
      run_once: true
      when: survivors_plan.promoted | length > 0 and not ansible_check_mode

    - name: Fail if a pair has no copy left
      ansible.builtin.assert:
        that: survivors_plan.dead | length == 0
        fail_msg: >-
          no copy of {{ survivors_plan.dead | join(', ') }} responds: run broker-trio doctor --host on its hosts.
          If both are lost, run this again without that pair in the inventory, and then restore its backup
        quiet: true
      run_once: true

    - name: Fail if a replica can never get in sync
      ansible.builtin.assert:
        that: survivors_plan.declared_lost | length == 0
        fail_msg: >-
          the store of {{ survivors_plan.declared_lost | join(', ') }} was declared lost:
          stop that broker, move the contents of its data directory away, and run this again
        quiet: true
      run_once: true
      when: missing_hosts | length == 0

    - name: Show the next step
      ansible.builtin.debug:
        msg: >-
          next: replace {{ missing_hosts | join(', ') }} with new hosts in the inventory, and run this again.
          Until then, also run it after each restart of a surviving broker.
          {{ '' if groups['nameservers'] | difference(missing_hosts) | length > 0 else 'No nameserver is left, so clients get no routes.' }}
      run_once: true
      when: missing_hosts | length > 0

    - name: End the run here until there are new hosts
      ansible.builtin.group_by:
        key: run_finished
      changed_when: false
      when: missing_hosts | length > 0 or ansible_check_mode

- name: Hosts
  ansible.builtin.import_playbook: hosts.yml

- name: Start the new nameservers
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  roles:
    - role: broker_trio.cluster.nameserver
  post_tasks:
    - name: Give the new nameservers the survivors' epoch records
      broker_trio.cluster.rmq_pair:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: adopt
        reason: most nameservers are lost
      run_once: true

# site.yml restarts a broker only in a healthy pair, and a pair needs the new nameservers to become healthy.
- name: Start the new replicas, and move the survivors to the new nameservers
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  roles:
    - role: broker_trio.cluster.broker
  post_tasks:
    - name: Restart brokers that still ask the lost nameservers
      broker_trio.cluster.rmq_service:
        unit: "{{ broker_each.unit }}"
        http: "{{ broker_each.http }}"
        program: "{{ broker_program }}"
        state: restarted
      loop: "{{ my_broker_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      throttle: 1
      when: host_now.facts.units[broker_each.unit] | default('') == 'active' and broker_each.address not in survivors_plan.current

    - name: Wait until every slave is in sync
      broker_trio.cluster.rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        members: "{{ hostvars | broker_trio.cluster.servers_of(groups, ansible_play_hosts, 'brokers') }}"
        timeout: "{{ rejoin_timeout | broker_trio.cluster.play_amount('rejoin_timeout') if rejoin_timeout is defined else omit }}"
        patience: 600
        advice: run this playbook again to go on waiting
      run_once: true

- name: Read the recovered servers
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  tags: [always]
  tasks:
    - name: Read the servers
      ansible.builtin.import_tasks: tasks/read_again.yml

- name: Apply the rest of the inventory
  ansible.builtin.import_playbook: site.yml
  vars: {preflight_once: true, hosts_once: true}
