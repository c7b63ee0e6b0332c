---
# Proves that three replicas keep two copies after a loss, and fail over again without a repair.
# Harm: sends to this pair fail twice for a few seconds; one copy after the second fault.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.kill_two_masters -e pair=broker-a -e confirm=CLUSTER
- name: Kill the master, and then its successor
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: kill_two_masters}
