---
- name: Render configuration
  rmq_files:
    folders:
      - {path: "{{ console_files[1] | dirname }}", group: "{{ console_user }}", mode: "0750"}
    files:
      - path: "{{ console_files[1] }}"
        content: "{{ console_texts[1] }}"
        group: "{{ console_user }}"
        mode: "0640"
        validate: "{{ console_program }} console --check --config %s"
