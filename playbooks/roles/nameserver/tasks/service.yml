---
- name: Start the nameserver if it is not running
  broker_trio.cluster.rmq_service:
    unit: "{{ nameserver_unit }}"
    program: "{{ broker_program }}"
  register: nameserver_service
  when: "'nameserver' not in settled_kinds"
