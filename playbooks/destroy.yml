---
# Removes a cluster and its messages from its hosts: -e cluster=NAME, the inventory's cluster_name.
- name: Check the cluster name and gather host facts
  hosts: nameservers:brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: &destroy
    # Options, to be set with -e:
    destroy_keep_data: false # true leaves the stores
    destroy_part: false # true allows --limit: what stays may lack the other member of its pair
    destroy_paths: >-
      {{ [runtime_root | default('/opt/broker-trio'), '/etc/broker-trio', '/etc/sysctl.d/60-broker-trio.conf',
          '/etc/needrestart/conf.d/broker-trio.conf',
          '/etc/systemd/system/broker-trio-firewall.service', '/etc/systemd/system/broker-trio-nameserver.service',
          '/etc/systemd/system/broker-trio-broker@.service', '/etc/systemd/system/broker_trio.slice',
          '/usr/local/bin/broker-trio', '/usr/bin/broker-trio', '/var/lib/prometheus/node-exporter/broker-trio-firewall.prom']
         + (my_broker_instances | map(attribute='unit') | map('regex_replace', '^(.*)$', '/etc/systemd/system/\1.d') | list) }}
  tags: [always]
  tasks:
    - name: Fail unless the cluster name is confirmed
      ansible.builtin.assert:
        that: destroy_problems | length == 0
        fail_msg: "{{ destroy_problems | join('\n') }}"
        quiet: true
      run_once: true
      vars:
        destroy_left_out: "{{ groups['nameservers'] | union(groups['brokers']) | difference(ansible_play_hosts_all) }}"
        destroy_problems: >-
          {{ ([] if cluster | default('') == cluster_name else
              ['this destroys ' ~ cluster_name ~ ' and every message in it: -e cluster=' ~ cluster_name ~ ' confirms that'
               ~ (', not ' ~ cluster if cluster | default('') | length > 0 else '')])
             + ([] if destroy_left_out | length == 0 or destroy_part | bool else
                ['--limit leaves ' ~ destroy_left_out | join(', ') ~ ' unchanged: -e destroy_part=true confirms that'
                 ~ '. Run broker-trio verify first: a replica that stays may need the other copy for a repair']) }}

    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Gather facts of every host
      broker_trio.cluster.rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
        paths: "{{ my_paths }}"
      ignore_unreachable: true # the other hosts are cleared, and a second run clears this one
      any_errors_fatal: false
      register: host_read

    - name: Check the releases
      ansible.builtin.import_tasks: tasks/require_release.yml
      vars: {releases_read: [host_read]}

    - name: Show the plan
      ansible.builtin.debug:
        msg: >-
          plan: destroy {{ cluster_name }} on {{ ansible_play_hosts_all | join(', ') }}; stores
          {{ 'kept' if destroy_keep_data | bool else 'deleted: ' ~ destroy_stores | join(', ') | default('none', true)
          }}{{ '; unreachable, left unchanged: ' ~ destroy_silent | join(', ') if destroy_silent | length > 0 else '' }}
      run_once: true
      vars:
        destroy_silent: "{{ ansible_play_hosts_all | reject('in', hostvars | broker_trio.cluster.hosts_read_by_destroy) | list }}"
        destroy_stores: "{{ hostvars | broker_trio.cluster.stores_of(ansible_play_hosts_all) }}"

- name: Destroy consoles, canaries, and proxies on hosts of their own
  hosts: "{{ groups['consoles'] | default([]) + groups | broker_trio.cluster.canary_hosts + groups | broker_trio.cluster.proxy_only_hosts or '!all' }}"
  gather_facts: false
  any_errors_fatal: false
  become: true
  vars_files: [vars/cluster.yml]
  vars: *destroy
  tags: [destroy]
  tasks:
    - name: Fail unless the cluster name is confirmed # --limit may have left the first play without hosts
      ansible.builtin.assert:
        that: cluster | default('') == cluster_name
        fail_msg: "this removes the consoles, canaries and proxies of {{ cluster_name }}: -e cluster={{ cluster_name }} confirms that"
        quiet: true

    - name: Gather host facts
      broker_trio.cluster.rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
      register: host_read
      ignore_unreachable: true

    - name: Leave an unreachable host to a second run
      ansible.builtin.meta: end_host
      when: host_read.facts is not defined

    - name: Stop monitoring their proxies and canaries
      ansible.builtin.import_tasks: tasks/remove_targets.yml
      vars:
        target_labels: {node_type: [proxy, canary], host: "{{ ansible_play_hosts_all }}"}

    - name: Stop monitoring the hosts that have nothing else
      ansible.builtin.import_tasks: tasks/remove_targets.yml
      vars:
        target_labels: {host: "{{ ansible_play_hosts_all | difference(groups['nameservers'] + groups['brokers'] + groups['monitors'] | default([])) }}"}

    - name: Remove the canary, the console and the proxy
      ansible.builtin.include_tasks: {file: tasks/stateless/remove.yml, apply: {tags: [destroy]}}
      loop: [canary, console, proxy]
      loop_control: {loop_var: server_kind}

    - name: Remove their releases and certificate from a monitor, which keeps running
      broker_trio.cluster.rmq_gone:
        paths:
          - "{{ runtime_root | default('/opt/broker-trio') }}"
          - /usr/local/bin/broker-trio
          - /usr/bin/broker-trio
          - /etc/broker-trio/tls
          - /etc/broker-trio/secrets
      when: group_names | intersect(['nameservers', 'brokers', 'monitors']) == ['monitors']

    - name: Clear a host that has nothing else
      when: group_names | intersect(['nameservers', 'brokers', 'monitors']) | length == 0
      block:
        - name: Remove the firewall
          ansible.builtin.import_tasks: tasks/remove_firewall.yml

        - name: Remove releases, units and the certificate
          broker_trio.cluster.rmq_gone:
            paths: "{{ destroy_paths + ([] if destroy_keep_data | bool else ['/var/lib/broker-trio']) }}"

        - name: Remove the user
          ansible.builtin.user:
            name: "{{ base_user | default('broker-trio') }}"
            state: absent
          when: not destroy_keep_data | bool

- name: Destroy
  hosts: brokers:nameservers
  gather_facts: false
  any_errors_fatal: false
  become: true
  vars_files: [vars/cluster.yml]
  vars: *destroy
  tags: [destroy]
  tasks:
    - name: Stop monitoring these hosts
      ansible.builtin.import_tasks: tasks/remove_targets.yml
      vars:
        target_labels: {host: "{{ ansible_play_hosts_all }}"}

    - name: Wait until Prometheus has dropped the targets
      ansible.builtin.wait_for:
        timeout: 12 # it applies changes in two steps of up to 5 s each
      delegate_to: localhost
      become: false
      vars:
        ansible_become: false # the inventory's variable would override the keyword
      when: targets_removed is changed and not ansible_check_mode

    - name: Reach the host
      ansible.builtin.ping:

    # Its servers are not known, so their stores would be deleted while they run.
    - name: Fail on a host that the plan has left unchanged
      ansible.builtin.assert:
        that: host_read.facts is defined
        fail_msg: "{{ inventory_hostname }} was unreachable when the plan was made: run this again"
        quiet: true

    - name: Remove the proxy
      ansible.builtin.import_tasks: tasks/stateless/remove.yml
      vars: {server_kind: proxy}

    - name: Pause automatic failover while both replicas stop
      ansible.builtin.import_tasks: tasks/pause_pairs.yml
      vars: {pause_seconds: 120}
      when: host_read | broker_trio.cluster.can_query_cluster # a decommissioned host runs no replica, and cannot sign in

    - name: Remove hooks and backup schedules
      ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: remove_jobs.yml}
      vars:
        jobs_gone: >- # restore_drill.yml leaves metrics without a unit
          {{ host_read.facts.jobs | default([])
             | union(['restore-drill'] | product(my_broker_instances | map(attribute='instance')) | map('join', '@') | list) }}

    - name: Stop brokers and nameservers
      ansible.builtin.systemd_service:
        name: "{{ each_unit }}"
        state: stopped
        enabled: false
      loop: "{{ (host_read.facts | default({})).units | default({}) | list | sort }}"
      loop_control: {loop_var: each_unit}

    - name: Remove floating addresses
      ansible.builtin.import_tasks: tasks/remove_floating.yml
      vars:
        floating_gone: "{{ host_read.facts.floating | default([]) }}"

    - name: Remove the firewall
      ansible.builtin.import_tasks: tasks/remove_firewall.yml

    - name: Remove releases, units, settings and secrets
      broker_trio.cluster.rmq_gone:
        paths: "{{ destroy_paths }}"
      notify: Reload systemd

    - name: Remove stores and epoch records
      broker_trio.cluster.rmq_gone:
        paths: "{{ my_paths + ['/var/lib/broker-trio'] }}"
      when: not destroy_keep_data | bool

    - name: Remove the user
      ansible.builtin.user:
        name: "{{ base_user | default('broker-trio') }}"
        state: absent
      register: destroy_user
      when: not destroy_keep_data | bool

    - name: Remove the group if it still exists
      ansible.builtin.group:
        name: "{{ base_user | default('broker-trio') }}"
        state: absent
      when: not destroy_keep_data | bool and not (ansible_check_mode and destroy_user is changed)
  handlers:
    - name: Reload systemd
      ansible.builtin.systemd_service:
        daemon_reload: true
