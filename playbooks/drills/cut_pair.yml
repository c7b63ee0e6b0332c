---
# Proves that a master without its slave acknowledges nothing that only it has.
# Harm: sends to this pair are refused from slave_timeout_ms on, until the cut is healed.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.cut_pair -e pair=broker-a -e confirm=CLUSTER
- name: Cut the pair
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: cut_pair}
