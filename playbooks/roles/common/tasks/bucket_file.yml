---
# Gives a broker's host the address and the secrets of the bucket, which only root can read.
- name: Write the bucket's settings
  broker_trio.cluster.rmq_files:
    folders: [{path: /etc/broker-trio/backup}]
    files: ["{{ hostvars[inventory_hostname] | broker_trio.cluster.bucket_file }}"]
  no_log: "{{ ops_hide_secrets | default(true) }}"
  diff: false
