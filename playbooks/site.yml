---
# Deploys the inventory. Safe at any time and repeatedly; --check shows what would change.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  vars:
    preflight_needs_bundle: "{{ takes_bundle and (runtime_release | default('')) | length == 0 }}"
    preflight_more: >-
      {{ hostvars | broker_trio.cluster.nameserver_list_problems(groups)
         + hostvars | broker_trio.cluster.placement_problems(groups) }}

- name: Hosts
  ansible.builtin.import_playbook: hosts.yml

- name: Nameservers
  ansible.builtin.import_playbook: nameservers.yml

- name: Brokers
  ansible.builtin.import_playbook: brokers.yml

# Until the brokers know a nameserver's new address, they need all the others.
- name: Restart nameservers that waited for the brokers
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers_restart_late']) }}"
  order: inventory
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  max_fail_percentage: 0
  become: true
  vars_files: [vars/cluster.yml]
  tags: [nameserver_service]
  tasks:
    - name: Restart this nameserver
      ansible.builtin.include_tasks: {file: tasks/restart_nameserver.yml, apply: {tags: [nameserver_service]}}

- name: Topics and groups
  ansible.builtin.import_playbook: topics.yml

- name: Proxies
  ansible.builtin.import_playbook: proxies.yml

- name: Monitoring
  ansible.builtin.import_playbook: monitoring.yml

- name: Consoles
  ansible.builtin.import_playbook: consoles.yml
  vars: {ends_with_summary: true}

- name: Canaries
  ansible.builtin.import_playbook: canaries.yml

- name: Finish
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  vars_files: [vars/cluster.yml]
  tasks:
    - name: Leave the rest to one host
      ansible.builtin.meta: end_host
      when: inventory_hostname != ansible_play_batch[0]

    # This run has the lock, so no other run is working on these hosts.
    - name: Remove the silences of an interrupted run
      ansible.builtin.import_tasks: tasks/silence.yml
      vars:
        silence_seconds: 0
        silence_leftovers: "{{ groups | broker_trio.cluster.silence_comments(cluster_name) }}"

    - name: Show the summary
      ansible.builtin.debug:
        msg: "{{ hostvars | broker_trio.cluster.deployment_summary(groups, wanted_release) }}"
      when: not ansible_check_mode
      run_once: true
      tags: [summary]

    - name: Fail if a host was left out
      ansible.builtin.fail:
        msg: "{{ groups | broker_trio.cluster.left_out_failure }}"
      when: "'hosts_down' in groups"
      run_once: true
      tags: [always]

    - name: Fail if Grafana could not be installed
      ansible.builtin.fail:
        msg: "Grafana is not installed on {{ without_grafana | join(', ') }}. This run has done all its other work"
      vars:
        without_grafana: "{{ hostvars | broker_trio.cluster.monitors_without_grafana(groups) }}"
      when: without_grafana | length > 0 and not ansible_check_mode
      run_once: true
      tags: [always]
