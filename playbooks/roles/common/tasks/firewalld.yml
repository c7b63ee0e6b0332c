---
# A file of its own, so that only hosts with firewalld need ansible.posix.
- name: Change ports in firewalld
  ansible.posix.firewalld:
    zone: "{{ manager_entry.partition(':')[0] or omit }}"
    port: "{{ manager_entry.partition(':')[2] }}"
    state: "{{ 'enabled' if manager_opens else 'disabled' }}"
    permanent: true
    immediate: true
  loop: "{{ manager_entries }}"
  loop_control: {loop_var: manager_entry}
