---
# Proves that a master that was stalled and replaced accepts no message when it resumes.
# Harm: no sends to this pair until the slave is promoted and clients gave up waiting.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.stall_master -e pair=broker-a -e confirm=CLUSTER
- name: Stall the master
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: stall_master}
