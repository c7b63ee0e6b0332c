---
# Servers read these files again when they change, so none of them causes a restart.
- name: Write secrets and certificates
  broker_trio.cluster.rmq_files:
    folders:
      - {path: /etc/broker-trio/secrets, group: "{{ base_user | default('broker-trio') }}", mode: "0750"}
      - {path: /etc/broker-trio/tls, group: "{{ base_user | default('broker-trio') }}", mode: "0750"}
    files: "{{ hostvars[inventory_hostname] | broker_trio.cluster.secret_files(my_tls_texts, secrets_moment | default('deploy')) }}"
  when: cluster_is_secured
  no_log: "{{ ops_hide_secrets | default(true) }}"
  diff: false
