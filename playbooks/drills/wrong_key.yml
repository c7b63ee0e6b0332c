---
# Proves that a slave with another key is refused, and the master says why it refuses sends.
# Harm: sends to this pair are refused until both have one key again.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.wrong_key -e pair=broker-a -e confirm=CLUSTER
- name: The pair's key is changed on one side
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: wrong_key}
