---
# Deploys the web console on the hosts of the group consoles, with the release that the cluster runs.
# It checks these hosts itself: in preflight.yml, a lost console would block work on the cluster.
- name: Consoles
  hosts: "{{ 'consoles' if groups['consoles'] | default([]) else '!all' }}" # a missing group would cause a warning
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    # Computed; not for operators to set.
    secrets_moment: renew # the CA and the host's certificate, but not the cluster secret
    has_console: "{{ wanted_release | bt_knows_console }}"
  pre_tasks:
    - name: Check the hosts
      tags: [always]
      block:
        - name: Gather host facts
          rmq_host:
            root: "{{ runtime_root | default('/opt/broker-trio') }}"
            paths: "{{ my_paths }}"
            ports: "{{ my_ports }}"
            address: "{{ hostvars[inventory_hostname] | bt_address_of }}"
            peers: "{{ hostvars | bt_names_to_ask(groups, inventory_hostname) }}"
            controller_time: "{{ now().timestamp() }}"
          register: host_read

        - name: Store the host facts
          ansible.builtin.set_fact:
            host_now: "{{ host_read }}"
            host_seen_at: "{{ now().timestamp() }}"
            host_tls_problems: "{{ hostvars | bt_tls_problems(groups, inventory_hostname, my_tls_texts, host_read) }}"

        - name: Find the release that the cluster runs
          ansible.builtin.import_tasks: tasks/cluster_release.yml

        - name: Fail if there are problems
          ansible.builtin.assert:
            that: problems_here | length == 0
            fail_msg: "{{ problems_here }}"
            quiet: true
          vars:
            # Not all checks of the inventory: they would take the results that earlier plays registered for unknown variables.
            problems_here: >-
              {{ hostvars | bt_blocking_problems(groups) or hostvars | bt_console_problems(groups)
                 or host_tls_problems + hostvars | bt_problems_of(groups, [inventory_hostname], bundle if wanted_release == bundle.release else {}) }}

        - name: Show the plan
          ansible.builtin.debug:
            msg: "plan: {{ 'run the console of ' ~ wanted_release if has_console else 'no console, because ' ~ wanted_release ~ ' has none' }}"
  roles:
    - role: base
    - role: runtime
      when: has_console
    - role: console
      when: has_console
  post_tasks:
    - name: Remove the console if the cluster's release has none
      ansible.builtin.import_tasks: tasks/remove_console.yml
      when: not has_console
      tags: [console_service]
