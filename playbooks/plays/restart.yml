---
# The rolling restart: restarts the plan's servers of `restart_kind` on the hosts of `restart_group`, in the plan's order.
- name: Restart, one at a time, each {{ restart_kind | default('server') }}
  hosts: "{{ groups | broker_trio.cluster.play_pattern([restart_group | default('restart_' ~ restart_kind | default(''))]) }}"
  order: inventory
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  max_fail_percentage: 0
  become: true
  vars_files: [../vars/cluster.yml]
  tasks:
    - name: Restart each server of this host
      ansible.builtin.include_tasks: {file: ../tasks/restart_server.yml, apply: {tags: [always]}}
      loop: >-
        {{ deployment_plan.restarts | map(attribute='server')
           | selectattr('host', 'eq', inventory_hostname) | selectattr('kind', 'eq', restart_kind) }}
      loop_control: {loop_var: restarting, label: "{{ restarting.replica }}"}
