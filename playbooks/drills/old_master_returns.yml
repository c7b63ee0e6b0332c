---
# Proves that an old master truncates its unreplicated messages, and catches up.
# Harm: no sends to this pair until the slave is promoted; then one copy for a minute.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.old_master_returns -e pair=broker-a -e confirm=CLUSTER
- name: The old master returns after a long absence
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: old_master_returns}
