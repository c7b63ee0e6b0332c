---
- name: Wait until the service responds
  ansible.builtin.uri:
    url: "http://127.0.0.1:{{ grafana_port }}/api/health"
  register: grafana_answer
  until: grafana_answer.status == 200
  retries: 120
  delay: 1
  when: grafana_is.versions | length > 0 and not ansible_check_mode
