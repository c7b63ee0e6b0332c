---
# Proves that a master whose disk hangs is replaced, and becomes the slave when the disk recovers.
# Harm: no sends to this pair until the slave is promoted; nothing else can write to the master's volume either.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.disk_hangs -e pair=broker-a -e confirm=CLUSTER
- name: The master's disk hangs
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: disk_hangs}
