---
- name: Verify that the started server responds
  ansible.builtin.uri:
    url: "http://{{ my_nameserver.http }}/livez"
    use_proxy: false
  register: nameserver_lives
  until: nameserver_lives.status == 200
  retries: 20
  delay: 1
  when: not ansible_check_mode and (nameserver_service is not defined or nameserver_service is changed)
