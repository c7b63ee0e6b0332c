---
# Proves that a master finds a flipped bit in its commit log, and repairs it from the slave.
# Harm: one message of the drill's own topic has one good copy for some seconds.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.corrupt_disk -e pair=broker-a -e confirm=CLUSTER
- name: Corrupt a message on the master's disk
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: corrupt_disk}
