---
- name: Wait until the service responds
  ansible.builtin.uri:
    url: "http://127.0.0.1:{{ grafana_port }}/api/health"
    use_proxy: false
  register: grafana_response
  until: grafana_response.status == 200
  retries: 120
  delay: 1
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

- name: Note that Grafana serves
  ansible.builtin.set_fact:
    grafana_is_deployed: true
