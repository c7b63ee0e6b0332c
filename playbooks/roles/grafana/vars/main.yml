---
grafana_folder: /var/cache/broker-trio/debs/grafana
grafana_provisioning: /etc/grafana/provisioning
grafana_boards: "{{ query('ansible.builtin.fileglob', 'grafana/dashboards/*.json' | bt_shipped) | sort }}"
grafana_folders:
  - {path: "{{ grafana_provisioning }}/datasources", group: grafana, mode: "0750"}
  - {path: "{{ grafana_provisioning }}/dashboards", group: grafana, mode: "0750"}
  - {path: "{{ grafana_dashboards }}", group: grafana, mode: "0750"}
grafana_files: >-
  {%- set found = [] -%}
  {%- for kind in ['datasources', 'dashboards'] -%}
  {%- set path = grafana_provisioning ~ '/' ~ kind ~ '/broker-trio.yaml' -%}
  {%- set _ = found.append({'path': path, 'content': lookup('ansible.builtin.template', kind ~ '.yaml.j2'), 'group': 'grafana', 'mode': '0640'}) -%}
  {%- endfor -%}
  {%- for one in grafana_boards -%}
  {%- set path = grafana_dashboards ~ '/' ~ one | basename -%}
  {%- set text = lookup('ansible.builtin.file', one, rstrip=false) -%}
  {%- set _ = found.append({'path': path, 'content': text, 'group': 'grafana', 'mode': '0640', 'validate': 'python3 -m json.tool %s /dev/null'}) -%}
  {%- endfor -%}
  {{ found }}
