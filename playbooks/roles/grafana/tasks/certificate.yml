---
# For rotate.yml. The role's own stages write the certificate together with the password, which saves a task.
- name: Renew Grafana's certificate
  broker_trio.cluster.rmq_files:
    files: "{{ hostvars[inventory_hostname] | broker_trio.cluster.grafana_certificate_files(my_tls_texts) }}"
    apply: ["{{ grafana_certificate_apply }}"]
  when: host_now.facts.security.grafana | length > 0
  no_log: "{{ ops_hide_secrets | default(true) }}"
  diff: false
