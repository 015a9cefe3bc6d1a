#!/bin/sh
# usage: authority.sh OWN_ADDRESS SERVER_ADDRESS
# Starts pebble, for which every name leads to the server. /srv/ca.pem has signed the certificate of its API.
set -eu
apt-get update
apt-get install --yes --no-install-recommends pebble
cd /srv
openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=root -keyout ca.key -out ca.pem
openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=pebble -keyout key.pem -out cert.pem -CA ca.pem -CAkey ca.key \
    -addext basicConstraints=CA:FALSE -addext "subjectAltName=IP:$1"
echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "/srv/cert.pem",
    "privateKey": "/srv/key.pem", "httpPort": 80, "tlsPort": 443}}' >pebble.json
systemd-run pebble-challtestsrv -defaultIPv4 "$2" -defaultIPv6 '' -http01 '' -https01 '' -tlsalpn01 ''
systemd-run --unit pebble -E PEBBLE_VA_NOSLEEP=1 pebble -config /srv/pebble.json -dnsserver 127.0.0.1:8053
