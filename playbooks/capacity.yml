---
# Raises a load on each pair, or on -e pair=broker-a, until the latency limit is passed, and reports the rate to plan
# with. It then does the same through each gRPC proxy, and reports the workers that -e capacity_rate=N needs.
# The report and its plot go into the directory capacity_keep of the controller. With --check it only plans.
- name: Measure the capacity
  # The load takes a core, so it comes from a host without a broker if there is one.
  hosts: >-
    {{ capacity_host if capacity_host | default('') in groups.get('nameservers', []) + groups.get('brokers', [])
       else groups.get('nameservers', []) | reject('in', groups.get('brokers', [])) | first | default('nameservers[0]') }}
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    capacity_suggested: "{{ capacity_measured.report.suggested_p99_ms | default(none) }}"
    capacity_lines: >-
      {{ capacity_measured.report.summary | default([])
         + (['if your applications accept slower sends, measure again with -e capacity_p99_ms=' ~ capacity_suggested] if capacity_suggested else [])
         + (['plot: ' ~ capacity_directory ~ '/capacity.svg'] if capacity_measured.plot else []) }}
  module_defaults:
    broker_trio.cluster.rmq_capacity:
      nameservers: "{{ nameserver_addresses }}"
      program: "{{ broker_program }}"
      pair: "{{ pair | default('') }}"
      proxy: "{{ capacity_proxy | default('') }}"
      rate: "{{ capacity_rate | default('') | broker_trio.cluster.play_amount('capacity_rate') }}"
      p99_ms: "{{ capacity_p99_ms | default('') | broker_trio.cluster.play_amount('capacity_p99_ms') }}"
      size: "{{ capacity_size | default('') | broker_trio.cluster.play_amount('capacity_size') }}"
      step_seconds: "{{ capacity_step_seconds | default('') | broker_trio.cluster.play_amount('capacity_step_seconds') }}"
      max_seconds: "{{ capacity_max_seconds | default('') | broker_trio.cluster.play_amount('capacity_max_seconds') }}"
      max_bytes: "{{ capacity_max_bytes | default('') | broker_trio.cluster.play_amount('capacity_max_bytes') }}"
      even_with_clients: "{{ confirm | default('') == cluster_name }}"
  tags: [capacity]
  tasks:
    - name: Fail if the host of the load is no server's
      ansible.builtin.assert:
        that: capacity_host | default(inventory_hostname) == inventory_hostname
        fail_msg: >-
          capacity_host is {{ capacity_host | default('') }}; name one of {{ (groups['nameservers'] + groups['brokers']) | unique | join(', ') }}
        quiet: true

    - name: Read the release of the host
      broker_trio.cluster.rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
      register: capacity_read

    - name: Check the releases
      ansible.builtin.import_tasks: tasks/require_release.yml
      vars: {releases_read: [capacity_read]}

    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Run the safety checks
      broker_trio.cluster.rmq_capacity:
      check_mode: true
      register: capacity_planned

    - name: Show the plan
      ansible.builtin.debug:
        msg: "{{ [capacity_planned.report.plan, 'the load comes from ' ~ inventory_hostname ~ (beside if 'brokers' in group_names else '')] }}"
      vars:
        beside: ", where it competes with a broker"
      when: capacity_planned.report.plan is defined

    - name: Fail if a safety check refuses the load
      ansible.builtin.fail:
        msg: "{{ ['NOT STARTED: ' ~ capacity_planned.problem] + ([consent] if capacity_planned.needs_consent else []) }}"
      vars:
        consent: to accept that, run this again with -e confirm={{ cluster_name }}
      when: capacity_planned.problem | length > 0
      tags: [summary]

    - name: End here in check mode
      ansible.builtin.meta: end_play
      when: ansible_check_mode

    - name: Name the directory of the report
      ansible.builtin.set_fact:
        capacity_directory: "{{ capacity_keep | default('.capacity' | broker_trio.cluster.operator_path) }}/{{ now(utc=true, fmt='%Y%m%dT%H%M%S') }}"

    - name: Raise the load
      broker_trio.cluster.rmq_capacity:
      register: capacity_measured

    - name: Keep the report on the controller
      when: capacity_measured.plot | length > 0
      delegate_to: localhost
      become: false
      vars: {ansible_become: false} # The inventory's variable would override the keyword.
      block:
        - name: Create the directory of the report
          ansible.builtin.file:
            path: "{{ capacity_directory }}"
            state: directory
            mode: "0755"

        - name: Write the report and its plot
          ansible.builtin.copy:
            content: "{{ capacity_measured.plot if capacity_file is search('svg') else capacity_measured.report | to_nice_json }}"
            dest: "{{ capacity_directory }}/{{ capacity_file }}"
            mode: "0644"
          loop: [capacity.svg, report.json]
          loop_control: {loop_var: capacity_file}
          diff: false

    - name: Show the result
      ansible.builtin.debug:
        msg: "{{ capacity_lines }}"
      when: capacity_measured.problem | length == 0
      tags: [summary]

    - name: Fail unless each pair was measured
      ansible.builtin.fail:
        msg: "{{ capacity_lines + ['FAILED: ' ~ capacity_measured.problem] }}"
      when: capacity_measured.problem | length > 0
      tags: [summary]
