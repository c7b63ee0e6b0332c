---
- name: Fetch the node exporter's metrics
  ansible.builtin.uri:
    url: "http://{{ my_address | broker_trio.cluster.join_address(node_exporter_port) }}/metrics"
    use_proxy: false
  register: node_exporter_page
  until: node_exporter_page.status == 200
  retries: 30
  delay: 1
  when: not ansible_check_mode
