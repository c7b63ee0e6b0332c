---
# Also without a change: a repeated run must not go on to the next host while this one is broken.
- name: Wait until the server is ready
  broker_trio.cluster.rmq_page:
    url: "{{ server.url }}/{{ server.probe }}"
    python: "{{ host_now.facts.interpreter }}"
  when: not ansible_check_mode
