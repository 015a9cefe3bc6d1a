- name: Look whether Docker answers
  ansible.builtin.command:
    argv: [docker, version]
  register: pontoon_docker
  changed_when: false
  failed_when: false

- name: Make images
  ansible.builtin.command:
    argv: "{{ ['/usr/local/bin/pontoon', 'image', 'build'] + (['--runtime'] | product(pontoon_images) | flatten) }}"
  register: pontoon_images_made
  changed_when: "'making ' in pontoon_images_made.stdout"
  when: pontoon_docker.rc == 0
