---
# Proves that a broker with a full disk refuses sends with the reason, serves reads, and recovers by itself.
# Harm: sends to this pair are refused while the disk is full.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.disk_full -e pair=broker-a -e confirm=CLUSTER
- name: The master's disk is full
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: disk_full}
