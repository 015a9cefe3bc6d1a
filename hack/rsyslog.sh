#!/usr/bin/env bash
# Debian's rsyslog for the test of log drains. It is unpacked beside cargo's builds and not installed, so the machine gets no
# second log service.
#
# usage: hack/rsyslog.sh                 unpacks it if it is missing
#        hack/rsyslog.sh FOLDER PORT     runs it on 127.0.0.1. It appends to FOLDER/messages: APP|PROCESS|STRUCTURED DATA|TEXT
set -euo pipefail
cd "$(dirname "$0")/.."
home=$(hack/unpack.sh rsyslog rsyslog libestr0 libfastjson4)
modules=("$home"/usr/lib/*/rsyslog)
LD_LIBRARY_PATH=$(dirname "${modules[0]}")
export LD_LIBRARY_PATH
"$home/usr/sbin/rsyslogd" -v >/dev/null
[ $# -gt 0 ] || exit 0

folder=$1 port=$2
cat >"$folder/rsyslog.conf" <<END
module(load="imtcp")
template(name="fields" type="string" string="%app-name%|%procid%|%structured-data%|%msg%\n")
ruleset(name="drain") { action(type="omfile" file="$folder/messages" template="fields") }
input(type="imtcp" address="127.0.0.1" port="$port" ruleset="drain")
END
exec "$home/usr/sbin/rsyslogd" -n -i NONE -M "${modules[0]}" -f "$folder/rsyslog.conf"
