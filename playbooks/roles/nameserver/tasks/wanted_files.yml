---
# For the plan, which compares them with those that the running nameserver has started with.
- name: Note the digests of the nameserver's settings and unit
  ansible.builtin.set_fact:
    nameserver_wanted_files: >-
      {{ {'nameserver': {'release': wanted_release, 'settings_sha256': nameserver_texts.settings | hash('sha256'),
                         'files': {nameserver_paths.unit: nameserver_texts.unit | hash('sha256')} } } }}
