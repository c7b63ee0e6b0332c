---
# Trains an operator: picks a random fault that needs a promotion, and does not show which. The operator makes sends
# succeed again with the help of the runbooks, and is timed. The operator may start this playbook.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.human -e pair=broker-a -e confirm=CLUSTER
- name: Choose a random drill
  hosts: nameservers[0]
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Choose a random fault
      ansible.builtin.set_fact:
        drill_drawn: "{{ drill_draw | default(['kill_master', 'isolate_master', 'stall_master'], true) | random }}"

- name: Run the chosen drill
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: "{{ hostvars[groups['nameservers'][0]].drill_drawn }}", human: true}
