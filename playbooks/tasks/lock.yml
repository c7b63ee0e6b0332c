---
# Every run locks the nameservers in the same order, also those that --limit leaves out, so one of two runs wins.
- name: Take the lock of the cluster
  broker_trio.cluster.rmq_lock:
    program: "{{ runtime_root | default('/opt/broker-trio') }}/current/bin/broker-trio" # not every play has vars/cluster.yml
  become: true
  delegate_to: "{{ lock_host }}"
  loop: "{{ [] if lock_is_taken is defined else groups['nameservers'] | default([]) | sort }}"
  loop_control: {loop_var: lock_host, break_when: [lock_is_taken.is_held | default(false)]}
  register: lock_is_taken
  run_once: true
  tags: [always]
