---
# Trains an operator: picks a random fault that stops sends, and does not show which. The operator makes sends
# succeed again with the help of the runbooks, and is timed. The operator may start this playbook.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.human -e pair=broker-a -e confirm=CLUSTER
- name: Choose a random drill
  hosts: nameservers[0]
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [../vars/cluster.yml]
  tasks:
    - name: List the drills
      ansible.builtin.command:
        argv: ["{{ broker_program }}", drill, list, --json]
      register: drill_known
      changed_when: false
      check_mode: false

    - name: Choose a random fault
      ansible.builtin.set_fact:
        drill_drawn: "{{ drill_draw | default(usual | intersect(known), true) | random }}"
      vars:
        has_prometheus: "{{ drill_prometheus | default(groups['monitors'] | default([])) | length > 0 }}"
        usual: "{{ ['kill_master', 'isolate_master', 'stall_master', 'disk_read_only'] + (['block_clients'] if has_prometheus else []) }}"
        known: "{{ drill_known.stdout | from_json | map(attribute='name') | list }}"

- name: Run the chosen drill
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: "{{ hostvars[groups['nameservers'][0]].drill_drawn }}", human: true}
