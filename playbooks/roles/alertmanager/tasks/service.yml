---
- name: Restart the service if its arguments changed
  broker_trio.cluster.rmq_files:
    apply:
      - name: alertmanager
        files: [/etc/default/prometheus-alertmanager]
        run:
          - systemctl enable --quiet prometheus-alertmanager.service
          - systemctl restart prometheus-alertmanager.service
        holds: systemctl is-active --quiet prometheus-alertmanager.service

# A SIGHUP that comes earlier stops the process.
- name: Wait until the service responds
  ansible.builtin.uri:
    url: "http://{{ my_address | broker_trio.cluster.join_address(alertmanager_port) }}/-/ready"
    use_proxy: false
  register: alertmanager_response
  until: alertmanager_response.status == 200
  retries: 60
  delay: 1
  when: not ansible_check_mode

- name: Reload the routes
  broker_trio.cluster.rmq_files:
    apply:
      - name: alertmanager-routes
        files: [/etc/prometheus/alertmanager.yml]
        run: [systemctl reload prometheus-alertmanager.service]
