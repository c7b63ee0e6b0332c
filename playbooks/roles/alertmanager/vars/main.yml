---
alertmanager_taken: "{{ host_now.facts.taken[alertmanager_port | string] | default('') }}"
alertmanager_peers: >-
  {{ monitor_addresses | reject('eq', my_address) | map('broker_trio.cluster.join_address', 9094)
     | map('regex_replace', '^', '--cluster.peer=') | list }}
# Given a name, Alertmanager would advertise [::] to its peers.
alertmanager_ip: "{{ hostvars | broker_trio.cluster.cluster_ip(groups, inventory_hostname) }}"
alertmanager_words: >-
  {{ ['--web.listen-address=' ~ my_address | broker_trio.cluster.join_address(alertmanager_port),
      '--cluster.listen-address=' ~ (alertmanager_ip | broker_trio.cluster.join_address(9094) if alertmanager_peers else '')]
     + alertmanager_peers + alertmanager_arguments | broker_trio.cluster.option_value('alertmanager_arguments') }}
alertmanager_archive:
  name: alertmanager
  version: "{{ alertmanager_version }}"
  unit: prometheus-alertmanager
  commands: {prometheus-alertmanager: alertmanager, amtool: amtool}
  data: alertmanager
  defaults: {--config.file: /etc/prometheus/alertmanager.yml, --storage.path: /var/lib/prometheus/alertmanager}
  words: "{{ alertmanager_words }}"
