#!/bin/sh
# usage: internet.sh PREFIX ADDRESS…
# Runs the name server of the root and of example.org at PREFIX.1, Unbound at PREFIX.2 and each ADDRESS, BIND at PREFIX.3, and pebble
# and a registry at PREFIX.4. The file `records` has more records of example.org.
set -eu
prefix=$1
shift
for last in 1 2 3 4; do ip address add "$prefix.$last/32" dev lo; done

servers="example.org. 86400 NS ns.example.org.
ns.example.org. 86400 A $prefix.1"
printf '%s\n' ". 86400 NS root.invalid." "root.invalid. 86400 A $prefix.1" >hints
printf '%s\n' ". 86400 SOA root.invalid. root.invalid. 1 14400 3600 1209600 1" "$(cat hints)" "$servers" >root
printf '%s\n' "example.org. 86400 SOA ns.example.org. ns.example.org. 1 14400 3600 1209600 1" "$servers" "\$INCLUDE /dns/records" >example
# A domain with two dots, like example.co.uk.
printf '%s\n' "@ 86400 SOA ns.example.org. ns.example.org. 1 14400 3600 1209600 1" "@ 86400 NS ns.example.org." >shop
echo "shop.co.example. 86400 NS ns.example.org." >>root
cat >nsd.conf <<END
server:
    ip-address: $prefix.1
    username: ""
    zonesdir: /dns
    pidfile: /dns/nsd.pid
    zonelistfile: /dns/zones
    xfrdfile: ""
remote-control:
    control-enable: no
zone:
    name: .
    zonefile: root
zone:
    name: example.org
    zonefile: example
zone:
    name: shop.co.example
    zonefile: shop
END
cat >unbound.conf <<END
server:
$(printf '    interface: %s\n' "$prefix.2" "$@")
    access-control: 0.0.0.0/0 allow
    root-hints: /dns/hints
    module-config: iterator
    local-zone: invalid. nodefault
    use-caps-for-id: yes
    do-ip6: no
    username: ""
    chroot: ""
END
cat >named.conf <<END
options { directory "/dns"; listen-on { $prefix.3; }; allow-recursion { any; }; dnssec-validation no; empty-zones-enable no; };
controls { };
zone "." { type hint; file "hints"; };
END
cat >pebble.json <<END
{"pebble": {"listenAddress": "$prefix.4:14000", "managementListenAddress": "$prefix.4:15000", "certificate": "cert.pem",
    "privateKey": "key.pem", "httpPort": 80, "tlsPort": 443}}
END
cat >registry.yml <<END
{version: 0.1, storage: {inmemory: {}}, http: {addr: "$prefix.4:5000"}}
END
docker-registry serve registry.yml &
nsd -d -c nsd.conf &
unbound -d -c /dns/unbound.conf &
named -4 -g -c /dns/named.conf &
PEBBLE_VA_NOSLEEP=1 exec pebble -config pebble.json -dnsserver "$prefix.2:53"
