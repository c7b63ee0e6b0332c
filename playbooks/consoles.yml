---
# Deploys the web console on the hosts of the group consoles, with the release that the cluster runs.
# It checks these hosts itself: preflight.yml passes without a lost console, which must not block work on the cluster.
- name: Consoles
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['consoles']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    # Computed; not for operators to set.
    secrets_moment: renew # the CA and the host's certificate, but not the cluster secret
  pre_tasks:
    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Check the hosts
      tags: [always]
      block:
        - name: Check the host
          ansible.builtin.import_tasks: tasks/stateless/check_host.yml

        - name: Show the plan
          ansible.builtin.debug:
            msg: "plan: run the console of {{ wanted_release }}"
  roles:
    - role: broker_trio.cluster.base
    - role: broker_trio.cluster.runtime
    - role: broker_trio.cluster.console
  post_tasks:
    - name: Monitor a host that monitoring.yml does not visit
      ansible.builtin.include_tasks: tasks/stateless/node_exporter.yml
      when: needs_own_node_exporter

    - name: Show the console's address
      ansible.builtin.debug:
        msg: "console: {{ (hostvars[inventory_hostname] | broker_trio.cluster.stateless_service('console')).url }}"
      when: ends_with_summary is not defined # The summary has the address.
      tags: [console_verify]
