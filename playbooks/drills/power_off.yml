---
# Proves that the pair survives a power loss on one host, including unflushed writes.
# Harm: no sends to this pair until the slave is promoted; a host is off until it boots.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.power_off -e pair=broker-a -e confirm=CLUSTER
- name: Power off the master's host
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: power_off}
