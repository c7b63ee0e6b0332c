---
- name: End here if no server was started
  ansible.builtin.meta: end_role
  when: ansible_check_mode or (nameserver_service is defined and nameserver_service is not changed)

- name: Verify that the started server responds
  broker_trio.cluster.rmq_page:
    url: "http://{{ my_nameserver.http }}/livez"
    python: "{{ host_now.facts.interpreter }}"
