---
# Drills a person: draws one of the faults that need a promotion, and does not show which. The person makes sends
# succeed again with the help of the runbooks, and is timed. The person may start this playbook.
#   ansible-playbook -i inventory/mine playbooks/drills/human.yml -e pair=broker-a -e confirm=CLUSTER
- name: Draw a drill
  hosts: nameservers[0]
  gather_facts: false
  tasks:
    - name: Draw a fault
      ansible.builtin.set_fact:
        drill_drawn: "{{ drill_draw | default(['kill_master', 'isolate_master', 'stall_master'], true) | random }}"

- name: Carry out the drawn drill
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: "{{ hostvars[groups['nameservers'][0]].drill_drawn }}", human: true}
