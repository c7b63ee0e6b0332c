---
- name: End here if no server was started
  ansible.builtin.meta: end_role
  when: ansible_check_mode or (nameserver_service is defined and nameserver_service is not changed)

- name: Verify that the started server responds
  ansible.builtin.uri:
    url: "http://{{ my_nameserver.http }}/livez"
    use_proxy: false
  register: nameserver_lives
  until: nameserver_lives.status == 200
  retries: 20
  delay: 1
