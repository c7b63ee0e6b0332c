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
  broker_trio.cluster.rmq_page:
    url: "http://{{ my_address | broker_trio.cluster.join_address(alertmanager_port) }}/-/ready"
    python: "{{ host_now.facts.interpreter }}"
  when: not ansible_check_mode

- name: Reload the routes
  broker_trio.cluster.rmq_files:
    apply:
      - name: alertmanager-routes
        files: [/etc/prometheus/alertmanager.yml]
        run: [systemctl reload prometheus-alertmanager.service]
