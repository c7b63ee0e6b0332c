---
# For the plan, which compares them with those that the running nameserver has started with.
- name: Note the digest of the nameserver's unit
  ansible.builtin.set_fact:
    nameserver_wanted_files: >-
      {{ {'nameserver': {'release': wanted_release, 'files': {nameserver_paths.unit: nameserver_texts.unit | hash('sha256')} } } }}
