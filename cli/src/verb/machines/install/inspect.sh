# shellcheck shell=sh
# Prints facts about a machine for preflight.rs, one per line: a word and its value. Changes nothing.
#
# usage: inspect.sh [HOST:PORT]...     also tries whether the machine reaches one of these controllers
PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin:/snap/bin

has() { command -v "$1" >/dev/null 2>&1; }

# The first value of a key in a configuration file.
value() { sed -n "s/^$1 *= *\"\{0,1\}\([^\" ]*\).*/\1/p" "$2" | head -n 1; }

echo "user $(id -u)"
echo "kernel $(uname -s)"
echo "hostname $(uname -n)"
echo "time $(date +%s)"
# Not the kernel's: a 32-bit Raspberry Pi OS runs on a 64-bit kernel.
if has dpkg; then echo "architecture $(dpkg --print-architecture)"; else echo "architecture $(uname -m)"; fi
getconf GNU_LIBC_VERSION 2>/dev/null
df -Pk /var/lib | awk 'NR == 2 { print "free-kib", $4 }'
awk '$1 == "MemTotal:" { print "memory-kib", $2 }' /proc/meminfo
[ ! -d /run/systemd/system ] || echo "has systemd"
! has apt-get || echo "has apt"
[ -e /dev/fuse ] || echo "has no-fuse"
! { has dockerd || [ -S /run/docker.sock ]; } || echo "has docker"
case $(timeout 10 docker info --format '{{.DockerRootDir}} {{.SecurityOptions}}' 2>/dev/null) in
    /var/snap/*) echo "has snap-docker" ;;
    *name=selinux*) [ "$(cat /sys/fs/selinux/enforce)" != 1 ] || echo "has selinux-docker" ;;
esac
# These only look up routes. A machine that has neither may be meant to use mirrors in its own network.
if ip route get 2001:db8::1 >/dev/null 2>&1 && ! ip route get 192.0.2.1 >/dev/null 2>&1; then echo "has only-ipv6"; fi
# What the agent accepts in iptables' own table, any other table can still drop.
nft list ruleset 2>/dev/null | awk '
    $1 == "table" { table = $2 " " $3 }
    $1 == "chain" { chain = $2; drops = accepts = 0 }
    /hook input .*policy drop/ && (table " " chain) !~ /^ip6? filter INPUT$/ { drops = 1 }
    /ct status dnat.* accept/ { accepts = 1 }
    /^\t}/ { if (drops && !accepts) print "drops-input", table, chain; drops = 0 }'
! { pontoon setup --help && systemctl cat pontoon-controller; } >/dev/null 2>&1 || echo "has pontoon"
[ ! -e /var/lib/pontoon/awaits-login ] || echo "has awaits-login"
[ ! -e /var/lib/pontoon/controller/rescue.json ] || echo "has rescue"

# 0A is the state LISTEN.
cat /proc/net/tcp /proc/net/tcp6 2>/dev/null | awk '$4 == "0A" { sub(/.*:/, "", $2); print "listening", $2 }'
ss -Hltnp 2>/dev/null | sed -n 's/^[^:]*:\([^ ]*:\)\{0,1\}\([0-9][0-9]*\) .*users:(("\([^"]*\)".*/listener \2 \3/p'

for role in controller agent balancer; do
    folder=/var/lib/pontoon/$role
    [ ! -e $folder/tls/key.pem ] || echo "has key"
    config=/etc/pontoon/$role.toml
    [ -e $config ] || config=$folder/config.toml
    [ -e $config ] || continue
    echo "role $role $(value name $config) $(value site $config)"
    [ $role != balancer ] || echo "web-ports $(value listen $config) $(value listen_tls $config)"
    ! grep -q '^\[founding\]' $config || echo "has founding"
    [ "$(value voter $config)" != false ] || echo "has learner"
    [ ! -r $folder/tls/ca.pem ] || awk -v role=$role '
        /^-----BEGIN/ { text = ""; next }
        /^-----END/ { print "authority", role, text; next }
        { text = text $0 }' $folder/tls/ca.pem
done

# Before anything is installed, bash is the one program that can be expected to open a connection.
if [ $# -gt 0 ] && has bash; then
    for address; do
        host=$(echo "${address%:*}" | tr -d '[]')
        # shellcheck disable=SC2016 # bash expands them
        if timeout 4 bash -c 'from=${EPOCHREALTIME/[.,]} && : <"/dev/tcp/$0/$1" &&
            echo "round-trip-us $((${EPOCHREALTIME/[.,]} - from))"' "$host" "${address##*:}" 2>/dev/null; then
            exit 0
        fi
    done
    echo "has no-route"
fi
