#!/usr/bin/env bash
# Debian's Postfix for the test of e-mail alerts. It is unpacked beside cargo's builds and not installed, so the machine gets no mail service.
#
# usage: hack/postfix.sh                 unpacks it if it is missing
#        hack/postfix.sh FOLDER PORT     runs it on 127.0.0.1 for a minute at most, and logs to stdout; needs root.
#                                        Mail stays in FOLDER/queue/incoming: it has no service that delivers.
set -euo pipefail
cd "$(dirname "$0")/.."
home=$(hack/unpack.sh postfix postfix)
export LD_LIBRARY_PATH=$home/usr/lib/postfix
if ldd "$home/usr/lib/postfix/sbin/smtpd" | grep 'not found' >&2; then
    echo "Postfix needs these libraries; hack/setup.sh --tests installs them" >&2
    exit 1
fi
[ $# -gt 0 ] || exit 0

folder=$1 port=$2
[ "$(id -u)" = 0 ] || { echo "Postfix needs root" >&2; exit 1; }
chmod 755 "$folder"
install -d "$folder/queue/pid"
install -d -o daemon -m 700 "$folder/data" "$folder"/queue/{incoming,private,public}
cat >"$folder/main.cf" <<END
compatibility_level = 3.6
daemon_directory = $home/usr/lib/postfix/sbin
meta_directory = $folder
queue_directory = $folder/queue
data_directory = $folder/data
import_environment = MAIL_CONFIG LD_LIBRARY_PATH
mail_owner = daemon
setgid_group = mail
maillog_file = /dev/stdout
inet_interfaces = 127.0.0.1
inet_protocols = ipv4
myhostname = relay.example.org
mynetworks = 127.0.0.1
smtpd_peername_lookup = no
alias_maps =
local_recipient_maps =
in_flow_delay = 0
# As for a client on another machine, it adds no missing headers.
local_header_rewrite_clients =
# Like Google's relay, it refuses generic names.
smtpd_helo_restrictions = reject_non_fqdn_helo_hostname, check_helo_access inline:{ [127.0.0.1]=REJECT }
smtpd_recipient_restrictions = check_recipient_access inline:{ unknown@example.org=REJECT }
END
cat >"$folder/master.cf" <<END
127.0.0.1:$port inet n - n - - smtpd
cleanup unix n - n - 0 cleanup
rewrite unix - - n - - trivial-rewrite
postlog unix-dgram n - n - 1 postlogd
END
touch "$folder/dynamicmaps.cf"
# Postfix waits for files that have only just been written.
touch -d '1 minute ago' "$folder"/*.cf
exec "$home/usr/lib/postfix/sbin/master" -c "$folder" -s -e 60
