---
# Proves that every process is restarted, and clients do not notice.
# Harm: a pause below a second at each switchover.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.rolling_restart -e pair=broker-a -e confirm=CLUSTER
- name: Rolling restart
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: rolling_restart}
