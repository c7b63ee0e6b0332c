---
# A file of its own, so that only hosts with ufw need community.general.
- name: Change ports in ufw
  community.general.ufw:
    rule: allow
    port: "{{ manager_entry.partition(':')[2].partition('/')[0] }}"
    proto: "{{ manager_entry.partition('/')[2] }}"
    comment: broker-trio
    delete: "{{ not manager_opens }}"
  loop: "{{ manager_entries }}"
  loop_control: {loop_var: manager_entry}
