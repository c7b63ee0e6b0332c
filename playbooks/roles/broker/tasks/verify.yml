---
- name: Verify that the started server responds
  ansible.builtin.uri:
    url: "http://{{ broker_each.http }}/livez"
    use_proxy: false
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.instance }}"}
  register: broker_lives
  until: broker_lives.status == 200
  retries: 20
  delay: 1
  when: not ansible_check_mode and (broker_services is not defined or broker_services is changed)
