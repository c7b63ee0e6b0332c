---
# Also without a change: a repeated run must not go on to the next host while this one is broken.
- name: Wait until the server is ready
  ansible.builtin.uri:
    url: "{{ server.url }}/{{ server.probe }}"
    use_proxy: false
    validate_certs: false # the play has checked the certificate, which may be for another name than this address
  register: common_server_probed
  until: common_server_probed.status == 200
  retries: 60
  delay: 1
  when: not ansible_check_mode
