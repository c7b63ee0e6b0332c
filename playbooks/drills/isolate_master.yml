---
# Proves that at most one replica acknowledges, though no connection was closed.
# Harm: no sends to this pair until the slave is promoted and clients gave up waiting.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.isolate_master -e pair=broker-a -e confirm=CLUSTER
- name: Isolate the master from everything
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: isolate_master}
