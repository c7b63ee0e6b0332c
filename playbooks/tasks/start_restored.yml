---
# Makes restore_first, whose restored store runs, the master of restore_pair, and waits until the logs of
# restore_members reach restore_end. -e restore_timeout=SECONDS limits that wait.
# The pause may end during a long copy: a slave that is not in sync cannot take over.
- name: Pause automatic failover
  ansible.builtin.import_tasks: pause_pairs.yml
  vars: {pause_pair: "{{ restore_pair }}", pause_seconds: "{{ restore_timeout | default(600) | broker_trio.cluster.play_amount('restore_timeout') }}"}

- name: Check whether the first member is the master
  ansible.builtin.command:
    argv:
      - "{{ broker_program }}"
      - pair
      - status
      - "{{ restore_pair }}"
      - --replica
      - "{{ restore_members | map(attribute='address') | join(';') }}"
      - -n
      - "{{ nameserver_addresses | join(';') }}"
      - --json
  register: restore_status
  until: ansible_check_mode or restore_status.stdout | default('') | broker_trio.cluster.master_state(restore_first.replica) | length > 0
  retries: 20
  delay: 1
  changed_when: false
  check_mode: false
  failed_when: false
  delegate_to: "{{ groups['nameservers'][0] }}"
  run_once: true
  when: restore_members | length > 1

- name: Promote the first member if it cannot become the master by itself
  broker_trio.cluster.rmq_pair:
    nameservers: "{{ nameserver_addresses }}"
    program: "{{ broker_program }}"
    verb: promote
    replicas: ["{{ restore_first.replica }}"]
    addresses: "{{ restore_members | map(attribute='address') | list }}"
    accept_loss: true
    reason: "{{ restore_reason }}"
  delegate_to: "{{ groups['nameservers'][0] }}"
  run_once: true
  when: >-
    restore_members | length > 1 and not ansible_check_mode
    and restore_status.stdout | default('') | broker_trio.cluster.master_state(restore_first.replica) != 'own'

- name: Promote the first member if it cannot become the master by itself
  ansible.builtin.debug:
    msg: "{{ restore_first.replica }} would become master with accepted loss: {{ restore_reason }}"
  changed_when: true
  run_once: true
  when:
    - restore_members | length > 1 and ansible_check_mode and not restore_is_done
    - restore_first.id > 0 or restore_status.stdout | default('') | broker_trio.cluster.has_epoch_record

- name: Wait until the second member is in sync
  broker_trio.cluster.rmq_state:
    nameservers: "{{ nameserver_addresses }}"
    address: "{{ broker_each.address }}"
    http: "{{ broker_each.http }}"
    broker_name: "{{ restore_pair }}"
    pair: "{{ restore_members | length > 1 }}"
    program: "{{ broker_program }}"
    timeout: "{{ restore_timeout | broker_trio.cluster.play_amount('restore_timeout') if restore_timeout is defined else omit }}"
    patience: 600
  loop: "{{ my_broker_instances | selectattr('name', 'eq', restore_pair) }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  when: not ansible_check_mode

- name: Resume automatic failover
  ansible.builtin.import_tasks: pause_pairs.yml
  vars: {pause_pair: "{{ restore_pair }}", pause_seconds: 0}

- name: Get the end of each member's commit log
  ansible.builtin.command:
    argv: ["{{ broker_program }}", cluster, info, "{{ broker_each.address }}", -n, "{{ nameserver_addresses | join(';') }}", --json]
  loop: "{{ restore_members }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  register: restore_ends
  changed_when: false
  check_mode: false
  delegate_to: "{{ groups['nameservers'][0] }}"
  run_once: true
  when: not ansible_check_mode

- name: Fail if the commit log is shorter than the backup
  ansible.builtin.assert:
    that: restore_shortest | int >= restore_end | int
    fail_msg: "the log ends at {{ restore_shortest }}, the backup at {{ restore_end }}"
    quiet: true
  run_once: true
  when: not ansible_check_mode
  vars:
    restore_shortest: "{{ restore_ends.results | map(attribute='stdout') | map('from_json') | map(attribute='commitLogMaxOffset') | map('int') | min }}"
