---
- name: End here if no server was started
  ansible.builtin.meta: end_role
  when: ansible_check_mode or (broker_services is defined and broker_services is not changed)

- name: Verify that the started server responds
  ansible.builtin.uri:
    url: "http://{{ broker_each.http }}/livez"
    use_proxy: false
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  register: broker_lives
  until: broker_lives.status == 200
  retries: 20
  delay: 1
