# What of Pontoon runs on this machine: the groups it is in.
pontoon_parts: "{{ ['controller', 'agent', 'balancer'] | select('in', pontoon_groups) | list }}"
pontoon_groups: "{{ group_names | map('regex_replace', 's$', '') | list }}"

# Set in the inventory, for every machine:
#   pontoon_binary         the binary to install, on the machine that runs Ansible
#   pontoon_site           where the machine stands, for example home.attic
#   pontoon_address        the IPv4 address by which the other machines of the cluster reach it
# and for every controller:
#   pontoon_controller_id  a number of its own; never used again, not even for the same machine with an empty disk

pontoon_name: "{{ inventory_hostname }}"
pontoon_cluster: pontoon

# The file with the API token that the role asks controllers with, on the machine that runs Ansible. It is made, with the token
# that the cluster begins with, if it is not there. For a cluster that is there already put a token with the scope admin into it.
pontoon_token_source: "{{ inventory_dir }}/token"
# What `pontoon token create --role PART` printed, by part, where the role shall not make such tokens itself:
# { agent: pontoon_join_agent_… }; in a vault.
pontoon_join_tokens: {}

# Of a controller. The ports are the same on all of them.
pontoon_rest_port: 7700
pontoon_grpc_port: 7710
# false for one that follows only.
pontoon_controller_voter: true
# The certificate that people and programs see: `cluster` (signed by the cluster's authority: pontoon login --fingerprint),
# `files` (pontoon_rest_cert and pontoon_rest_key, files on the machine), or `none` (plain HTTP: tokens cross the network in
# the clear).
pontoon_rest_tls: cluster
# With `files`: the name in that certificate, and a file on the controllers with the authority that signed it, if they do not know it.
pontoon_rest_name: "{{ pontoon_address }}"
pontoon_rest_ca: ""
# Where a machine joins: a controller that runs.
pontoon_join_address: "{{ hostvars[pontoon_asked].pontoon_address }}:{{ pontoon_grpc_port }}"
# Apps are reached at APP.BASE_DOMAIN: its wildcard record points to the balancers.
pontoon_base_domain: localhost
# auto, or lan, or wan where round trips between controllers take up to 80 ms.
pontoon_timing: auto

# Every controller's gRPC address; those of this machine's own site come first.
pontoon_controllers: >-
  {{ (groups['controllers'] | map('extract', hostvars) | selectattr('pontoon_site', 'eq', pontoon_site) | list
      + groups['controllers'] | map('extract', hostvars) | rejectattr('pontoon_site', 'eq', pontoon_site) | list)
     | map(attribute='pontoon_address') | map('regex_replace', '$', ':' ~ pontoon_grpc_port) | list }}

# Of an agent. pontoon_memory (for example 6G) and pontoon_ca_bundle (a file on the machine) are found out if not set.
pontoon_runtime: docker
pontoon_ports: 20000-29999
# The images that apps are built and run in, by runtime, made on each agent's machine that has Docker, which takes some minutes, once.
# [] makes none.
pontoon_images: [base, python, node, static]

# Of a balancer. pontoon_admin_listen (for example 127.0.0.1:9100) is where it answers /healthz and /metrics, if set.
pontoon_http_listen: 0.0.0.0:80
# Where it listens for HTTPS, for example 0.0.0.0:443; empty: nowhere. Certificates come from `pontoon cert create` or `pontoon acme set`; a name that has none is
# refused there, and is served at pontoon_http_listen all the same.
pontoon_https_listen: ""
# The address shown to users, where it is another than the machine's own.
pontoon_http_advertised: "{{ pontoon_address }}:{{ pontoon_http_listen | regex_search('[0-9]+$') }}"
# Where it listens for the balancers of other sites, and where these reach it; an empty pontoon_peer_listen: nowhere, it connects
# to them itself. The port is for no one else.
pontoon_peer_listen: 0.0.0.0:7720
pontoon_peer_advertised: "{{ pontoon_address }}:{{ pontoon_peer_listen | regex_search('[0-9]+$') }}"

pontoon_user: pontoon
pontoon_config_dir: /etc/pontoon
pontoon_data_dir: /var/lib/pontoon
