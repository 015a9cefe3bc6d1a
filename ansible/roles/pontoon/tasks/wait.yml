# Nothing else is touched before the cluster has pontoon_part again: machines that are away at the same time would be missed.
- name: Wait for it
  block:
    # A second controller votes only once there is a third.
    - name: Wait until it votes and is not behind
      ansible.builtin.command:
        argv: "{{ pontoon_ask_itself + ['controller', 'list', '-o', 'json'] }}"
        stdin: "{{ pontoon_token }}"
      register: pontoon_seen
      changed_when: false
      until: >-
        pontoon_seen.rc == 0
        and pontoon_seen.stdout | from_json | selectattr('role', 'eq', 'leader') | length == 1
        and pontoon_seen.stdout | from_json | selectattr('name', 'eq', pontoon_name) | selectattr('reachable')
            | selectattr('role', 'in', ['leader', 'voter'] + ([] if pontoon_controller_voter | bool
                and pontoon_seen.stdout | from_json | length > 2 else ['learner']))
            | selectattr('lag', 'lt', pontoon_caught_up) | length == 1
      retries: "{{ pontoon_patience }}"
      delay: 1
      when: pontoon_part == 'controller'
      no_log: true

    # Its exit code says whether anything is in the way of an upgrade, which is another question.
    - name: Wait until it is connected
      ansible.builtin.command:
        argv: "{{ pontoon_ask + ['upgrade', '--check', '-o', 'json'] }}"
        stdin: "{{ pontoon_token }}"
      delegate_to: "{{ pontoon_asked }}"
      register: pontoon_connected
      changed_when: false
      failed_when: false
      until: >-
        pontoon_connected.stdout is match('{')
        and (pontoon_connected.stdout | from_json).running | selectattr('role', 'eq', pontoon_part)
            | selectattr('name', 'eq', pontoon_name) | selectattr('connected') | length == 1
      retries: "{{ pontoon_patience }}"
      delay: 1
      when: pontoon_part != 'controller'
      no_log: true
  rescue:
    - name: Say what the cluster says
      ansible.builtin.fail:
        msg: >-
          {{ pontoon_part }} {{ pontoon_name }} is installed, but after {{ pontoon_patience }} s the cluster does not have it as it
          should be; `journalctl -u pontoon-{{ pontoon_part }}` on {{ inventory_hostname }} says why. The controllers say:
          {{ pontoon_waited.stderr | default(pontoon_waited.msg, true) }} {{ pontoon_waited.stdout | default('') }}
      vars:
        pontoon_waited: "{{ pontoon_seen if pontoon_part == 'controller' else pontoon_connected }}"
