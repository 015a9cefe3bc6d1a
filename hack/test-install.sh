#!/usr/bin/env bash
# `pontoon machine`, `pontoon setup` and install.sh on empty machines: containers with systemd and an SSH server, which get the real
# package, and Docker from Debian's mirror. The client runs on one more, the laptop, which also serves the release.
# Machine c is in a home: its router masquerades, and forwards only SSH and HTTP.
#
# usage: hack/test-install.sh [--all]     also upgrade, install.sh and `pontoon setup` by hand, removals, an interruption, and IPv6
#
# PONTOON_KEEP_HOSTS=1 leaves the machines for a look; `docker rm -fv $(docker ps -qf label=pontoon.test=install)` ends them.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=hack/machines.sh
. hack/machines.sh

readonly empty=pontoon-test/empty:1 lab=install-test-$$ net=10.81.$(($$ % 250)) home=192.168.178
# That of c belongs to its router.
readonly -A ip=([laptop]=$net.9 [a]=$net.11 [b]=$net.12 [c]=$net.13 [d]=$net.14)
readonly release=http://${ip[laptop]}:8000
work=$(mktemp -d)
readonly work log=$work/last.log

say() { printf 'install (%3d s): %s\n' $SECONDS "$*"; }
fail() {
    printf 'FAILED install: %s\n' "$*" >&2
    [ ! -s "$log" ] || tail -n 40 "$log" >&2
    exit 1
}

cleanup() {
    rm -rf "$work"
    [ -z "${PONTOON_KEEP_HOSTS:-}" ] || { say "the machines $lab-* are kept" && return; }
    docker ps -aq --filter "name=^$lab-" | xargs -r docker rm --force --volumes >/dev/null
    docker network rm "$lab" >/dev/null 2>&1 || true
}
trap cleanup EXIT

pontoon() { on laptop timeout 400 pontoon "$@"; }

untouched() { must on "$1" sh -c '! ls -d /usr/bin/pontoon /usr/local/bin/pontoon /var/lib/pontoon /etc/pontoon 2>/dev/null | grep .'; }

lead() { pontoon status | grep "^leader: *$1\$" >/dev/null || must pontoon controller transfer-leader "$1"; }

roles_are() { # "ROLE NAME,…"
    local found
    found=$(pontoon machines | awk 'NR > 1 { print $1, $2 }' | sort | paste -sd,)
    [ "$found" = "$1" ] || fail "the cluster has $found instead of $1"
}

# With the Host header: nothing here resolves a name at sslip.io.
serves_at() { on laptop curl -sSf -m 5 -H "Host: procfile-hello.$2" "http://$1/" | grep Hello; }
serves() { serves_at "${ip[$1]}" "$2"; }

# ---- the lab -----------------------------------------------------------------------------------------------------

make_release() {
    prepare_machines "$work" --tag "$empty" --build-arg ENGINE= || fail "the image of the machines"
    DPKG_DEB_COMPRESSOR_TYPE=gzip DPKG_DEB_COMPRESSOR_LEVEL=1 PONTOON_BIN=$work/pontoon PONTOON_PACKAGES=$work/release \
        must packaging/build.sh "$(dpkg --print-architecture)"
    sums=$(sha256sum <"$work/release/SHA256SUMS" | cut -d' ' -f1)
}

# The cable to c is a veth pair: on a bridge of Docker's, this host would masquerade what the router forwards.
make_router() {
    local router machine name
    must docker run --detach --name "$lab-router" --label pontoon.test=install --network "$lab" --ip "${ip[c]}" \
        --sysctl net.ipv4.ip_forward=1 "$empty" sleep infinity
    router=$(docker inspect --format '{{.State.Pid}}' "$lab-router")
    machine=$(docker inspect --format '{{.State.Pid}}' "$lab-c")
    # With this host's programs, since the image has no iptables.
    must nsenter --net --target "$router" sh -ec "
        ip link add lan mtu \$(ip -o link show eth0 | cut -d' ' -f5) type veth peer eth0 netns $machine
        ip address add $home.1/24 dev lan && ip link set lan up
        iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE
        iptables -t nat -A PREROUTING -i eth0 -p tcp -m multiport --dports 22,80 -j DNAT --to $home.10
        iptables -A INPUT -i eth0 -j DROP
        iptables -A FORWARD -i eth0 -m conntrack ! --ctstate ESTABLISHED,RELATED,DNAT -j DROP"
    # The others try the private address, which must not lead out of the lab.
    for name in laptop a b d; do must on "$name" ip route add "$home.0/24" via "${ip[c]}"; done
    must on c sh -ec "ip address add $home.10/24 dev eth0 && ip link set eth0 up && ip route add default via $home.1"
}

make_machines() {
    local name
    local -a network
    docker network create --subnet "$net.0/24" "$lab" >/dev/null
    for name in "${!ip[@]}"; do
        network=(--network "$lab" --ip "${ip[$name]}")
        [ "$name" != c ] || network=(--network none)
        must docker run --detach --name "$lab-$name" --hostname "$name" --label pontoon.test=install "${network[@]}" "${as_host[@]}" "$empty"
    done
    make_router
    ssh-keygen -q -t ed25519 -N '' -f "$work/id_ed25519"
    for name in "${!ip[@]}"; do
        # sshd refuses everybody but root until this file is gone.
        until_true "$name is up" on "$name" sh -c 'systemctl is-active --quiet ssh && [ ! -e /run/nologin ]'
        into "$name" sh -c 'mkdir -p /root/.ssh && tee /root/.ssh/authorized_keys >/home/op/.ssh/authorized_keys' <"$work/id_ed25519.pub"
    done
    must on b sh -c 'echo Port 2222 >/etc/ssh/sshd_config.d/port.conf && systemctl restart ssh'
    into laptop sh -c 'umask 077 && cat >/root/.ssh/id_ed25519' <"$work/id_ed25519"
    printf 'Host cellar\n    HostName %s\n    User op\n' "${ip[c]}" | into laptop sh -c 'cat >/root/.ssh/config'
    must docker cp "$work/pontoon" "$lab-laptop:/usr/local/bin/"
    must docker cp "$work/release" "$lab-laptop:/srv/"
    must docker cp examples/procfile-hello "$lab-laptop:/srv/"
    must on laptop systemd-run python3 -m http.server --directory /srv/release 8000
    say "four empty machines and a laptop are up"
}

# As the agents would build them, in less time.
load_images() { # NAME…
    local name
    docker save -o "$work/images.tar" pontoon/base:bookworm pontoon/run-base:1 pontoon/build-base:1
    for name; do must into "$name" docker load --quiet <"$work/images.tar"; done
}

# ---- the tests ---------------------------------------------------------------------------------------------------

bad_input() {
    local -a add=(pontoon machine add --site north --package /srv/release)
    local a=root@${ip[a]}
    refused "is not in known_hosts" "${add[@]}" "$a" --ssh 'ssh -o StrictHostKeyChecking=yes'
    echo "${ip[a]} $(cat "$work/id_ed25519.pub")" | into laptop sh -c 'cat >/root/.ssh/known_hosts'
    refused "is not the one in known_hosts" "${add[@]}" "$a"
    on laptop rm /root/.ssh/known_hosts
    refused "accepts none of your SSH keys" "${add[@]}" "nobody@${ip[a]}"

    on a sed -i 's/NOPASSWD: //' /etc/sudoers.d/op
    refused "run sudo without a password" "${add[@]}" "op@${ip[a]}"

    must on a systemd-run --unit web python3 -m http.server 80
    until_true "a web server listens" on a curl -sf http://127.0.0.1/
    refused "port 80 of $a is in use by python3" "${add[@]}" "$a"
    must on a systemctl stop web

    printf '#!/bin/sh\necho armhf\n' | into a sh -c 'cat >/usr/local/bin/dpkg && chmod 755 /usr/local/bin/dpkg'
    refused "has the architecture armhf" "${add[@]}" "$a"
    on a rm /usr/local/bin/dpkg

    printf '#!/bin/sh\necho %s\n' "$([ "$(uname -m)" = x86_64 ] && echo arm64 || echo amd64)" |
        into a sh -c 'cat >/usr/local/bin/dpkg && chmod 755 /usr/local/bin/dpkg'
    refused "add --package" pontoon machine add "$a"
    on a rm /usr/local/bin/dpkg
    untouched a
    must on a test ! -e /usr/bin/docker
}

three_commands() {
    local from=$SECONDS
    # Without a package, it gets the client itself.
    must pontoon machine add "root@${ip[a]}" --site north
    said "APP.${ip[a]//./-}.sslip.io"
    said "they fail with its site"
    say "a has created the cluster"
    must pontoon machine add "op@${ip[b]}:2222" --site east --package "$release" --sha256 "$sums"
    must pontoon machine add cellar --site south --package /srv/release
    said "enough to survive the loss of a site"
    say "from empty machines to a cluster of three sites, with Docker's download: $((SECONDS - from)) s"

    roles_are "agent a,agent b,agent c,balancer a,balancer b,balancer c,controller a,controller b,controller c"
    [ "$(pontoon controllers | grep -cwE 'leader|voter')" = 3 ] || fail "not all three controllers vote"
    peers_are() { [ "$(pontoon balancers | awk 'NR > 1 { print $4 }' | paste -sd' ')" = "$*" ]; }
    until_true "a and b listen for peers, and c dials them" peers_are "${ip[a]}:7720" "${ip[b]}:7720" dials-out
    must on b sh -c 'ss -Hltn sport = 443 | grep .'
    # sudo logs every command line.
    must on c sh -c 'journalctl -t sudo | grep -q COMMAND && ! journalctl | grep -E "pontoon_(setup|join)_"'
}

served_app() {
    local name
    load_images a b c
    must pontoon deploy /srv/procfile-hello
    for name in a b c; do until_true "$name serves the app" serves "$name" "${ip[a]//./-}.sslip.io"; done
    refused "an IP address has no names below it" pontoon domain base "${ip[a]}"
    must pontoon domain base apps.test
    said "${ip[b]}"
    if grep -F -e "$home." -e "${ip[c]}" "$log"; then fail "a DNS record with an address of the home"; fi
    until_true "the app is served below the new base domain" serves b apps.test
    say "every site serves an app, also below a new base domain"

    processes() { on a systemctl show --property MainPID --value pontoon-controller pontoon-agent pontoon-balancer; }
    local before
    before=$(processes)
    must pontoon machine add "root@${ip[a]}" --site north --package /srv/release
    [ "$(processes)" = "$before" ] || fail "the same command again has restarted a role"
    refused "already set up as a in site north" pontoon machine add "root@${ip[a]}" --site west
    refused "so it got no role" pontoon machine add "root@${ip[d]}" --package "$release" --sha256 "${sums//?/0}"
    must pontoon machine remove d --address "root@${ip[d]}"
    said "Pontoon was not set up on it"
    refused "already has a machine named a" pontoon machine add "root@${ip[d]}" --name a --package /srv/release
}

stored_addresses() {
    # Containers share the kernel's boot id. So this is as far as a reboot gets, and it takes SSH to b's port to get there.
    refused "b is this machine" pontoon host reboot b
    must on laptop sh -c 'timeout 400 pontoon upgrade /srv/release/*.deb /usr/local/bin/pontoon'
    said "upgraded 3 machines"
    until_true "the base domain outlasts a restart" serves a apps.test
    say "upgrade uses the addresses of machine add"
}

upgrade_without_ssh() {
    must on c systemctl stop ssh
    local before
    before=$(on c systemctl show --property MainPID --value pontoon-agent)
    must on laptop sh -c 'timeout 400 pontoon upgrade /srv/release/*.deb /usr/local/bin/pontoon'
    said "c is upgraded through its agent"
    said "upgraded 3 machines"
    [ "$before" != "$(on c systemctl show --property MainPID --value pontoon-agent)" ] || fail "the agent of c was not restarted"

    # The previous version of c cannot start, while that of the others is as good as their current one.
    must on c sh -c 'printf "#!/bin/sh\nexit 1\n" >/usr/bin/pontoon.previous && chmod +x /usr/bin/pontoon.previous'
    must on a cp /usr/local/bin/pontoon /usr/local/bin/pontoon.previous
    must on b cp /usr/bin/pontoon /usr/bin/pontoon.previous
    refused "It was rolled back to its previous version" pontoon upgrade --back --timeout 40s
    must on c pontoon --version
    must on c systemctl start ssh
    say "upgrade reaches c through the cluster, and c goes back by itself"
}

support_bundle() {
    local token secret
    token=$(pontoon token create --scope read -o json | grep -o 'pontoon_[0-9a-f]*')
    must pontoon env set --app procfile-hello "PHRASE=seven green herons" DATABASE=postgres://app:wading@db/app
    # journalctl shows what root says about a unit as a part of that unit's log.
    printf 'OBJECT_SYSTEMD_UNIT=pontoon-agent.service\nMESSAGE=planted: %s\n' \
        "seven green herons, wading, $token, https://chat.test/hook-path, api_key=plain-key" | into a logger --journald
    must pontoon support-bundle /root/bundle.txt
    ! grep warning "$log" || fail "the bundle is not complete"
    [ "$(on laptop stat -c %a /root/bundle.txt)" = 600 ] || fail "other users can read the bundle"
    refused "exists" pontoon support-bundle /root/bundle.txt
    must on laptop cat /root/bundle.txt
    said "planted: [hidden]"
    said '"feature_level"'
    [ "$(grep -c '^Docker ' "$log")" = 3 ] || fail "the bundle does not have all three machines"
    for secret in herons wading "$token" hook-path plain-key; do
        ! grep -F "$secret" "$log" || fail "the bundle contains $secret"
    done
    must on laptop env PONTOON_URL=https://127.0.0.1:1 PONTOON_TOKEN=x pontoon support-bundle /root/down.txt --machine "root@${ip[a]}"
    said "is missing"
    say "support-bundle has the logs of all machines, without the planted secrets"
}

on_the_machine() {
    local -a install=(into d sh -s -- "$release")
    refused "could be changed in transit" "${install[@]}" <packaging/install.sh
    refused "SHA256SUMS has the SHA-256" "${install[@]}" "${sums//?/0}" <packaging/install.sh
    on laptop sh -c 'cp -r /srv/release /srv/damaged && mv /srv/damaged /srv/release/ && truncate -s +1 /srv/release/damaged/*.deb'
    refused ".deb has the SHA-256" into d sh -s -- "$release/damaged" "$sums" <packaging/install.sh
    untouched d
    must on d sh -c "curl -sSf $release/install.sh | sh -s $release $sums"

    must on d pontoon setup --base-domain other.test
    must on d pontoon setup --base-domain other.test
    [ "$(on d pontoon hosts | grep -cw up)" = 1 ] || fail "pontoon setup has left no login, or no host"
    say "install.sh and pontoon setup make a cluster of one machine"
    refused "of another cluster" pontoon machine add "root@${ip[d]}"
    refused "already belongs to a cluster" pontoon machine add "root@${ip[d]}" --new-cluster
    # So the token names c first.
    lead c
    pontoon machine token --site south >"$work/token" 2>"$log" || fail "pontoon machine token"
    refused "of another cluster" into d pontoon setup --join - <"$work/token"

    on d cat /root/.config/pontoon/config.toml | into laptop sh -c 'mkdir -p /root/other/pontoon && cat >/root/other/pontoon/config.toml'
    local -a remove=(on laptop env XDG_CONFIG_HOME=/root/other pontoon machine remove d --address "root@${ip[d]}")
    refused "add --destroy-cluster" "${remove[@]}"
    must "${remove[@]}" --destroy-cluster
    untouched d

    must "${install[@]}" "$sums" <packaging/install.sh
    # In d's own network, something else has the private address of c.
    must on d ip address add "$home.10/32" dev lo
    must on d systemd-run --unit stranger python3 -m http.server --bind "$home.10" 7710
    until_true "a stranger listens" on d curl -sf "http://$home.10:7710/"
    must into d pontoon setup --join - <"$work/token"
    said "d is up in site south: agent"
    must on d sh -c "systemctl stop stranger && ip address delete $home.10/32 dev lo"
    # As after a power cut between the certificate and the configuration.
    must on d sh -c 'systemctl stop pontoon-agent && rm /var/lib/pontoon/agent/config.toml'
    must into d pontoon setup --join - <"$work/token"
    say "pontoon setup --join adds a host, also after an interruption"
    refused "is machine a, not d" pontoon machine remove d --address "root@${ip[a]}"
    must pontoon machine remove d --no-ssh
}

remove_and_add_again() {
    lead c
    must pontoon machine remove c
    roles_are "agent a,agent b,balancer a,balancer b,controller a,controller b"
    must on c sh -c '! ls -d /usr/bin/pontoon /var/lib/pontoon/[abc]* 2>/dev/null | grep . && ! pgrep -x pontoon'
    must on c sh -c '! iptables-save | grep -i pontoon && ! { docker ps -aq; docker network ls; docker volume ls; } | grep -E "^[0-9a-f]+$|pontoon"'
    until_true "the app is served without c" serves a apps.test
    say "machine remove leaves nothing of the leader"

    on laptop sh -c 'echo $$ >/tmp/pid && exec pontoon machine add cellar --site south --package /srv/release' >"$work/interrupted" 2>&1 &
    until_true "c begins to join" on c test -e /var/lib/pontoon/controller/tls/key.pem
    must on laptop kill -INT "$(on laptop cat /tmp/pid)"
    if wait $!; then fail "machine add has succeeded although it was interrupted"; fi
    must grep "the same command continues" "$work/interrupted"
    must pontoon machine add cellar --site south --package /srv/release
    said "enough to survive the loss of a site"
    # The cluster remembers that c was drained for its removal, and the first run has not got to undo that.
    if ! pontoon hosts | grep -E '^c +south +up' >/dev/null; then said "pontoon host undrain c"; fi
    say "machine add continues after an interruption"
}

lose_a_site() {
    must docker kill "$lab-a"
    until_true "the cluster takes a change without its first machine" pontoon restart --app procfile-hello
    until_true "b serves the app" serves b apps.test
    until_true "c serves the app" serves c apps.test
    refused "if it is gone, add --no-ssh" pontoon machine remove a
    must pontoon machine remove a --no-ssh
    refused "the only controller that this computer reaches" pontoon machine remove b
    roles_are "agent b,agent c,balancer b,balancer c,controller b,controller c"
    say "the cluster survives the loss of its first site"
}

# b and d are freed, and make a new cluster.
ipv6_only() {
    local name
    local -A ip6=([laptop]=fd81::9 [b]=fd81::12 [d]=fd81::14)
    must docker kill "$lab-c"
    for name in b d; do
        must into "$name" sh -s uninstall <cli/src/verb/machines/install/machine.sh
        must into "$name" sh -s -- "$release" "$sums" <packaging/install.sh
    done
    load_images d
    for name in "${!ip6[@]}"; do
        must nsenter --net --target "$(docker inspect --format '{{.State.Pid}}' "$lab-$name")" sh -ec "
            sysctl net.ipv6.conf.all.disable_ipv6=0
            ip address add ${ip6[$name]}/64 dev eth0 nodad
            ip -4 address flush dev eth0"
    done
    must pontoon machine add "root@[${ip6[d]}]" --site north --new-cluster --context six
    said "APP.fd81-0-0-0-0-0-0-14.sslip.io"
    must pontoon machine add "op@[${ip6[b]}]:2222" --site east
    must pontoon domain base apps.test
    said "AAAA   ${ip6[b]}"
    must pontoon deploy /srv/procfile-hello
    # So one of the balancers has to go to the other site.
    must pontoon scale 1 --app procfile-hello
    for name in b d; do until_true "$name serves the app over IPv6" serves_at "[${ip6[$name]}]" apps.test; done
    say "two machines without IPv4 serve an app"
}

main() {
    [ $# = 0 ] || [ "$*" = --all ] || fail "unknown argument: $*"
    docker_or_skip hack/test-install.sh
    make_release
    make_machines
    bad_input
    three_commands
    served_app
    support_bundle
    if [ $# -gt 0 ]; then
        stored_addresses
        upgrade_without_ssh
        on_the_machine
        remove_and_add_again
    fi
    lose_a_site
    [ $# = 0 ] || ipv6_only
}

[ "${BASH_SOURCE[0]}" != "$0" ] || main "$@"
