---
- name: Verify that the started console responds
  ansible.builtin.uri:
    url: "{{ console_url }}/livez"
    use_proxy: false
    validate_certs: false # the play has checked the certificate, which may be for another name than this address
  register: console_lives
  until: console_lives.status == 200
  retries: 20
  delay: 1
  when: not ansible_check_mode and (console_effect is not defined or console_effect is changed)

- name: Show the console's address
  ansible.builtin.debug:
    msg: "console: {{ console_url }}"
