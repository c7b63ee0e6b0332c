---
# Sets pair_members to the replicas of -e pair=NAME, and refuses a run that leaves out one of their hosts.
- name: Fail unless a pair of the inventory is named
  ansible.builtin.assert:
    that: pair | default('') in broker_names
    fail_msg: "name a broker: -e pair=NAME, one of {{ broker_names | join(', ') }}"
    quiet: true
  run_once: true
  vars:
    broker_names: "{{ hostvars | broker_trio.cluster.all_instances(groups['brokers']) | map(attribute='name') | unique | list }}"

- name: Find the pair's members
  ansible.builtin.set_fact:
    pair_members: "{{ hostvars | broker_trio.cluster.all_instances(groups['brokers']) | selectattr('name', 'eq', pair) | list }}"
    my_pair_instances: "{{ my_broker_instances | selectattr('name', 'eq', pair) | list }}"

- name: Fail if --limit excludes a member
  ansible.builtin.assert:
    that: pair_left_out | length == 0
    fail_msg: "--limit leaves out {{ pair_left_out | join(', ') }} of {{ pair }}: include all its members, or none"
    quiet: true
  run_once: true
  vars:
    pair_left_out: "{{ pair_members | map(attribute='host') | unique | difference(ansible_play_hosts_all) }}"
