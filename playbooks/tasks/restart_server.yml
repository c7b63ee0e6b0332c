---
# Restarts the server `restarting` with the wanted release, if the cluster can spare it, and waits until it serves again.
- name: Make sure that the cluster can spare this server
  ansible.builtin.import_tasks: spare_server.yml
  vars: {spared: "{{ restarting }}"}

- name: Restart the server while its alerts are silenced
  block:
    - name: Silence the alerts about this host
      ansible.builtin.import_tasks: silence.yml
      vars: {silence_seconds: 900}

    - name: Activate the release and restart the server
      broker_trio.cluster.rmq_service:
        unit: "{{ restarting.unit }}"
        http: "{{ restarting.http }}"
        release: "{{ host_now.facts.release if plan_restarts_all is defined else wanted_release }}"
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
        program: "{{ broker_program }}"
        state: restarted

    - name: Wait until the server is ready again
      broker_trio.cluster.rmq_state:
        kind: "{{ restarting.kind }}"
        nameservers: "{{ nameserver_addresses }}"
        address: "{{ restarting.address }}"
        http: "{{ restarting.http }}"
        broker_name: "{{ restarting.name }}"
        pair: "{{ restarting.peers | length > 0 }}"
        peers: "{{ restarting.peers }}"
        program: "{{ broker_program }}"
        all_nameservers: "{{ nameservers_are_up }}"
        patience: 120
      when: not ansible_check_mode
  always:
    - name: Remove the silences
      ansible.builtin.import_tasks: silence.yml
      vars: {silence_seconds: 0}
