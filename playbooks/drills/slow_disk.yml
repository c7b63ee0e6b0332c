---
# Proves that a slow disk makes sends slower, and loses none.
# Harm: sends to this pair are as slow as the slave's disk.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.slow_disk -e pair=broker-a -e confirm=CLUSTER
- name: The slave's disk is slow
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: slow_disk}
