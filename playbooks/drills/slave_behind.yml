---
# Proves that a slave that lacks acknowledged messages is not promoted.
# Harm: one copy only, then no sends to this pair until the master is back.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.slave_behind -e pair=broker-a -e confirm=CLUSTER
- name: The slave is far behind when the master dies
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: slave_behind}
