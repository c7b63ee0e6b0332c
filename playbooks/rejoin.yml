---
# Brings a replica back as a slave: -e pair=broker-a. Starts it, lifts its fence, waits until it is in sync.
# -e rebuild=broker-a/2 is for a replica whose store is lost: the master runs degraded until the copy is complete.
- name: Rejoin
  hosts: brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    # This command runs before and after stopped brokers are started.
    rejoin_status:
      - "{{ broker_program }}"
      - pair
      - status
      - "{{ pair }}"
      - --replica
      - "{{ pair_members | map(attribute='address') | join(';') }}"
      - -n
      - "{{ nameserver_addresses | join(';') }}"
      - --json
    rejoin_replanned: "{{ rejoin_started.stdout | default('') | broker_trio.cluster.rejoin_plan(pair, pair_members, hostvars, rebuild | default('')) }}"
  tasks:
    - name: Find the replicas of the pair
      ansible.builtin.include_tasks: tasks/one_pair.yml

    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Find the stores of each host
      broker_trio.cluster.rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
        paths: "{{ my_pair_instances | map(attribute='data') }}"
      register: rejoin_host

    - name: Find a host that can query the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Get the status of the pair
      ansible.builtin.command:
        argv: "{{ rejoin_status }}"
      register: rejoin_before
      changed_when: false
      check_mode: false
      failed_when: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Plan the rejoin
      ansible.builtin.set_fact:
        rejoin_todo: "{{ rejoin_before.stdout | default('') | broker_trio.cluster.rejoin_plan(pair, pair_members, hostvars, rebuild | default('')) }}"
      run_once: true

    - name: Fail if the rejoin could lose a copy
      ansible.builtin.assert:
        that: rejoin_todo.problem | length == 0
        fail_msg: "{{ rejoin_todo.problem }}"
        quiet: true
      run_once: true

    - name: Show the plan
      ansible.builtin.debug:
        msg: "plan: {{ rejoin_todo.text }}"
      run_once: true

    - name: Show what is known of the copy from which the replica is rebuilt
      ansible.builtin.debug:
        msg: "{{ [rejoin_stores, rejoin_warning] | flatten }}"
      run_once: true
      when: rebuild | default('') | length > 0
      vars:
        rejoin_stores: "{{ (rejoin_before.stdout | default('{}', true) | from_json).stores | default(['the pair did not report on its stores']) }}"
        rejoin_warning: "what is damaged on the master is lost by the rebuild: keep the old disk until broker-trio verify {{ pair }} has passed"

    - name: Degrade the pair if a replica is rebuilt
      broker_trio.cluster.rmq_pair: &degrade
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: degrade
        replicas: ["{{ rejoin_todo.degrade }}"]
        addresses: "{{ pair_members | map(attribute='address') | list }}"
      delegate_to: "{{ asking_host }}"
      run_once: true
      when: rejoin_todo.degrade | length > 0

    - name: Start stopped replicas
      broker_trio.cluster.rmq_service:
        unit: "{{ broker_each.unit }}"
        http: "{{ broker_each.http }}"
        release: "{{ rejoin_host.facts.release }}"
        program: "{{ broker_program }}"
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      register: rejoin_units
      failed_when: false # the next task shows the cause, without the dump of a failed loop

    - name: Fail if a replica does not start
      ansible.builtin.fail:
        msg: "{{ rejoin_failures | map(attribute='msg') | join('\n') }}"
      when: rejoin_failures | length > 0
      vars:
        rejoin_failures: "{{ rejoin_units.results | selectattr('msg', 'defined') }}"

    - name: Lift the fence of each replica
      broker_trio.cluster.rmq_pair:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: rejoin
        replicas: ["{{ broker_each.replica }}"]
        addresses: "{{ pair_members | map(attribute='address') | list }}"
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      throttle: 1
      when: not ansible_check_mode or broker_each.replica in rejoin_todo.responded

    - name: Get the status of the pair now that both replicas run
      ansible.builtin.command:
        argv: "{{ rejoin_status }}"
      register: rejoin_started
      # For a moment the status names no master while that one restores its slave.
      until: rejoin_replanned.problem | length == 0 or rejoin_started.attempts >= 5
      retries: 5
      delay: 1
      changed_when: false
      check_mode: false
      failed_when: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Plan again with the store ids of the started replicas
      ansible.builtin.set_fact:
        rejoin_todo: "{{ rejoin_replanned }}"
      run_once: true

    - name: Fail if the new plan could lose a copy
      ansible.builtin.assert:
        that: rejoin_todo.problem | length == 0
        fail_msg: "{{ rejoin_todo.problem }}"
        quiet: true
      run_once: true
      when: not ansible_check_mode

    - name: Degrade the pair if the started replica has a new store
      broker_trio.cluster.rmq_pair: *degrade
      delegate_to: "{{ asking_host }}"
      run_once: true
      when: rejoin_todo.degrade | length > 0 and not ansible_check_mode

    - name: Wait until the slave is in sync
      broker_trio.cluster.rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        address: "{{ broker_each.address }}"
        http: "{{ broker_each.http }}"
        broker_name: "{{ pair }}"
        pair: true
        peers: "{{ hostvars | broker_trio.cluster.peer_addresses(groups, inventory_hostname, broker_each) }}"
        program: "{{ broker_program }}"
        all_nameservers: false # a lost nameserver must not block the repair of a pair
        timeout: "{{ rejoin_timeout | broker_trio.cluster.play_amount('rejoin_timeout') if rejoin_timeout is defined else omit }}"
        patience: 600
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      when: not ansible_check_mode

    - name: Count the truncated messages
      broker_trio.cluster.rmq_tails:
        paths: "{{ my_pair_instances | map(attribute='data') }}"
      register: rejoin_tails

    - name: Show the truncated messages and their files
      ansible.builtin.debug:
        msg: >-
          {{ rejoin_tails.messages }} messages that only
          {{ my_pair_instances | map(attribute='replica') | join(' or ') }} on {{ inventory_hostname }} had were truncated{{
          ', saved in ' ~ rejoin_tails.tails | map(attribute='path') | join(', ') if rejoin_tails.tails else '' }}
      when: my_pair_instances | length > 0
