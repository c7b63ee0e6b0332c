---
- name: Wait until Prometheus has loaded the rules
  ansible.builtin.uri:
    url: "http://{{ my_address | broker_trio.cluster.join_address(prometheus_port) }}/metrics"
    use_proxy: false
    return_content: true
  register: prometheus_page
  until: prometheus_page.content is search('prometheus_config_last_reload_successful 1')
  retries: 30
  delay: 1
  when: not ansible_check_mode
