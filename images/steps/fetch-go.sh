#!/bin/sh
# Without a registry: lets Debian's Go download the makers' newest patch of a version, and puts that into /opt/go. It
# verifies the download as it does a module. Without a module proxy, only its own version can be had.
# usage: fetch-go.sh VERSION
set -eu

[ ! -s /tmp/ca-certificates.crt ] || export SSL_CERT_FILE=/tmp/ca-certificates.crt
export HOME=/tmp
newest=$(go list -m -versions go | tr ' ' '\n' | grep -x "$1\.[0-9]*" | sort -V | tail -n 1)
if [ -n "$newest" ] && root=$(GOTOOLCHAIN=go$newest go env GOROOT); then
    origin="Go's module proxy"
elif go env GOVERSION | grep -q "^go$1\."; then
    root=$(go env GOROOT) origin=Debian
else
    echo "neither a registry nor Go's module proxy has Go $1"
    exit 1
fi
cp -RLT "$root" /opt/go
echo "$origin" >/opt/go/origin
