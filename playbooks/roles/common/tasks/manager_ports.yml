---
# Applies manager_changes to firewalld or ufw. The record comes before the opening, so that no port of ours is forgotten.
- name: Close ports that the cluster no longer needs
  ansible.builtin.include_tasks: "{{ manager.manager }}.yml"
  vars: {manager_entries: "{{ manager_changes.close }}", manager_opens: false}

- name: Record the ports that the playbooks open
  broker_trio.cluster.rmq_files:
    files:
      - {path: /etc/broker-trio/opened-ports.json, content: "{{ manager_changes.ours | to_json }}\n"}

- name: Open the cluster's ports
  ansible.builtin.include_tasks: "{{ manager.manager }}.yml"
  vars: {manager_entries: "{{ manager_changes.open }}", manager_opens: true}
