---
# Restarts all nameservers, brokers and proxies, or those of --limit, one host at a time. Each must be ready before the next.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  vars: {preflight_needs_all: a rolling restart would stop a second server}

- name: Plan
  ansible.builtin.import_playbook: plays/plan.yml
  vars:
    plan_restarts_all: true
    plan_kinds: >-
      {{ {'nameserver': 'restart_nameservers', 'broker': 'restart_brokers', 'proxy': 'restart_proxies'} | dict2items
         | selectattr('value', 'in', ['restart_nameservers', 'restart_brokers', 'restart_proxies'] if 'all' in ansible_run_tags else ansible_run_tags)
         | rejectattr('value', 'in', ansible_skip_tags) | map(attribute='key') | list }}

- name: Restart the nameservers
  ansible.builtin.import_playbook: plays/restart.yml
  vars: {restart_kind: nameserver, plan_restarts_all: true}
  tags: [restart_nameservers]

- name: Restart the brokers
  ansible.builtin.import_playbook: plays/restart.yml
  vars: {restart_kind: broker, plan_restarts_all: true}
  tags: [restart_brokers]

- name: Restart the proxies
  ansible.builtin.import_playbook: plays/restart.yml
  vars: {restart_kind: proxy, plan_restarts_all: true}
  tags: [restart_proxies]

- name: Show the master of each pair
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tags: [restart_brokers]
  tasks:
    - name: Show the masters
      ansible.builtin.import_tasks: tasks/show_masters.yml
