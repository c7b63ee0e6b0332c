---
# Proves that a master which nobody can connect to is replaced, although the nameservers still hear it.
# Harm: no sends to this pair until the slave is promoted and clients gave up waiting.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.block_master -e pair=broker-a -e confirm=CLUSTER
- name: Block the master's ports
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: block_master}
