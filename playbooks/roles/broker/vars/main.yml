---
broker_peer: "{{ hostvars | broker_trio.cluster.peer_of(groups['brokers'], broker_each.name, broker_each.id) }}"
broker_is_pair: "{{ broker_peer | length > 0 }}"
broker_key_file: "{{ hostvars[inventory_hostname] | broker_trio.cluster.pair_key_path(broker_each.instance) }}"
broker_paths:
  unit: /etc/systemd/system/broker-trio-broker@.service
  dropin: "/etc/systemd/system/broker-trio-broker@{{ broker_each.instance }}.service.d/10-instance.conf"
  settings: "/etc/broker-trio/{{ broker_each.instance }}.toml"
broker_dropin_check: >- # systemd-analyze judges a drop-in together with its unit, which is written before
  sh -c 'd=$(mktemp -d) && cat {{ broker_paths.unit }} %s > $d/{{ broker_each.unit }}
  && {{ verify_unit }} $d/{{ broker_each.unit }}; r=$?; rm -r $d; exit $r'
broker_files: >- # those that a broker reads when it starts
  {{ [broker_paths.unit, broker_paths.dropin, broker_paths.settings]
     + ([broker_key_file] if not cluster_is_secured and broker_is_pair else []) }}
broker_user: "{{ base_user | default('broker-trio') }}"
broker_texts:
  unit: "{{ lookup('ansible.builtin.template', 'broker-trio-broker@.service.j2') }}"
  dropin: "{{ lookup('ansible.builtin.template', 'instance.conf.j2') }}"
  settings: "{{ lookup('ansible.builtin.template', 'broker.toml.j2') }}"
broker_hashes: >-
  {{ dict(broker_paths.values() | zip(broker_paths | map('extract', broker_texts) | map('hash', 'sha256'))) if ansible_check_mode else {} }}
broker_digests: >- # of those that need a restart, beside the settings
  {{ {broker_paths.unit: broker_texts.unit | hash('sha256'), broker_paths.dropin: broker_texts.dropin | hash('sha256')}
     | combine({broker_key_file: broker_pair_key | hash('sha256')} if broker_key_file in broker_files else {}) }}
broker_slice: /etc/systemd/system/broker_trio.slice
broker_slice_text: "{{ lookup('ansible.builtin.template', 'broker_trio.slice.j2') }}"
broker_jobs: "{{ hostvars | broker_trio.cluster.jobs_of(groups, inventory_hostname) }}"
broker_job_file: "/etc/broker-trio/jobs/{{ broker_job }}"
broker_job_unit: "/etc/systemd/system/broker-trio-{{ broker_job }}"
