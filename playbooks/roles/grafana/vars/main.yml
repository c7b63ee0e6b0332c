---
grafana_directory: /var/cache/broker-trio/debs/grafana
grafana_provisioning: /etc/grafana/provisioning
grafana_drop_in: /etc/systemd/system/grafana-server.service.d/broker-trio.conf
grafana_password_file: /etc/grafana/broker-trio.secret
grafana_from_repository: "{{ grafana_install | bool and grafana_package | length == 0 and grafana_unit.rc != 0 }}"
grafana_is_there: >-
  {{ grafana_unit.rc == 0 or ((grafana_install | bool or grafana_package | length > 0) and not ansible_check_mode and grafana_error is not defined) }}
grafana_source_file: "{{ my_system.grafana.sources }}/broker-trio-grafana.{{ 'list' if my_system.packages == 'apt' else 'repo' }}"
grafana_is_ours: >-
  {{ grafana_install | bool and (grafana_unit.rc != 0 or grafana_drop_in in grafana_unit.stdout or monitoring_replace_files | default(false) | bool) }}
grafana_boards: "{{ query('ansible.builtin.fileglob', 'grafana/dashboards/*.json' | broker_trio.cluster.shipped_path) | sort }}"
grafana_directories:
  - {path: "{{ grafana_provisioning }}/datasources", group: grafana, mode: "0750"}
  - {path: "{{ grafana_provisioning }}/dashboards", group: grafana, mode: "0750"}
  - {path: "{{ grafana_dashboards }}", group: grafana, mode: "0750"}
grafana_provisioning_files: >-
  {%- set found = [] -%}
  {%- for kind in ['datasources', 'dashboards'] -%}
  {%- set path = grafana_provisioning ~ '/' ~ kind ~ '/broker-trio.yaml' -%}
  {%- set _ = found.append({'path': path, 'content': lookup('ansible.builtin.template', kind ~ '.yaml.j2'), 'group': 'grafana', 'mode': '0640'}) -%}
  {%- endfor -%}
  {{ found }}
grafana_dashboard_files: >-
  {%- set found = [] -%}
  {%- for one in grafana_boards -%}
  {%- set path = grafana_dashboards ~ '/' ~ one | basename -%}
  {%- set text = lookup('ansible.builtin.file', one, rstrip=false) -%}
  {%- set _ = found.append({'path': path, 'content': text, 'group': 'grafana', 'mode': '0640', 'validate': 'python3 -m json.tool %s /dev/null'}) -%}
  {%- endfor -%}
  {{ found }}
