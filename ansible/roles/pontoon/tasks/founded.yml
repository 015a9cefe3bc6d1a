# The controllers have the authority and the first token in their state, sealed: no file of them is read any more, and
# whoever has the authority's key can make members of the cluster.
- name: Wait for the controllers to keep the authority
  block:
    - name: Ask for it
      ansible.builtin.command:
        argv: "{{ pontoon_ask_itself + ['ca', 'show', '-o', 'json'] }}"
        stdin: "{{ pontoon_token }}"
      register: pontoon_authority
      changed_when: false
      until: pontoon_authority.rc == 0
      retries: "{{ pontoon_patience }}"
      delay: 1
      no_log: true
  rescue:
    - name: Say why they do not
      ansible.builtin.fail:
        msg: >-
          the cluster has not begun after {{ pontoon_patience }} s: {{ pontoon_authority.stderr | default(pontoon_authority.msg, true) }}
          (asked with the API token in {{ pontoon_token_source }}; `journalctl -u pontoon-controller` on
          {{ inventory_hostname }} says more)

# By which people know the controllers: `pontoon login --ca`.
- name: Bring the authority's certificate to this machine
  ansible.builtin.fetch:
    src: "{{ pontoon_part_dir }}/ca/ca.pem"
    dest: "{{ inventory_dir }}/ca.pem"
    flat: true

- name: Remove the authority's key
  ansible.builtin.file:
    path: "{{ pontoon_part_dir }}/ca"
    state: absent

- name: Note that it has begun
  ansible.builtin.stat:
    path: "{{ pontoon_part_dir }}/ca/ca-key.pem"
  register: pontoon_founding

- name: Go on as a controller like the others
  ansible.builtin.include_tasks: start.yml
