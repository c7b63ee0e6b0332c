---
- name: Wait until the service responds
  broker_trio.cluster.rmq_page:
    url: "{{ grafana_local_url }}/api/health"
    python: "{{ host_now.facts.interpreter }}"
    seconds: 120
  when: not ansible_check_mode

# Grafana reads its setting only when it creates the account. This needs its database, so a first start.
# It panics in a directory that it cannot read, such as the ssh user's home.
- name: Apply a changed admin password
  broker_trio.cluster.rmq_files:
    apply:
      - name: grafana-password
        files: ["{{ grafana_password_file }}"]
        run:
          - >-
            runuser -u grafana -- sh -c 'cd /usr/share/grafana &&
            /usr/share/grafana/bin/grafana cli --homepath=/usr/share/grafana --config=/etc/grafana/grafana.ini
            --configOverrides="cfg:default.paths.data=/var/lib/grafana cfg:default.paths.logs=/var/log/grafana"
            admin reset-admin-password --password-from-stdin < {{ grafana_password_file }}'
  when: grafana_is_ours

# /api/health is well also without the plugin for Prometheus, and then every panel is empty.
- name: Ask Grafana whether its data source works
  ansible.builtin.uri:
    url: "{{ grafana_local_url }}/api/datasources/uid/broker-trio/health"
    validate_certs: false # as above
    url_username: admin
    url_password: "{{ grafana_admin_password | trim }}"
    force_basic_auth: true
    use_proxy: false
  register: grafana_health
  until: grafana_health.status in [200, 401] # further wrong passwords would lock the account
  retries: 10
  delay: 2
  ignore_errors: true # the cluster works without Grafana, and the summary reports it
  when: grafana_is_ours and not ansible_check_mode

- name: Note that Grafana serves, and what its data source reported
  ansible.builtin.set_fact:
    grafana_served_scheme: "{{ grafana_scheme }}"
    grafana_source_error: >-
      {{ (grafana_health.json.message | default(grafana_health.msg) | truncate(200)) if grafana_health is failed else '' }}
