---
- name: End here if no server was started
  ansible.builtin.meta: end_role
  when: ansible_check_mode or (broker_services is defined and broker_services is not changed)

- name: Verify that the started server responds
  broker_trio.cluster.rmq_page:
    url: "http://{{ broker_each.http }}/livez"
    python: "{{ host_now.facts.interpreter }}"
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
