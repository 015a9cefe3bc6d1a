#!/usr/bin/env bash
# Debian's sshd for the test of SFTP targets. It is unpacked beside cargo's builds and not installed, so the machine
# gets no SSH service.
#
# usage: hack/sshd.sh           unpacks it if it is missing
#        hack/sshd.sh FOLDER    sets up a server there, and prints the user who may log in with FOLDER/key.
#                               `sh FOLDER/serve` then serves SFTP to the connection on its standard input and output.
set -euo pipefail
cd "$(dirname "$0")/.."
home=$(hack/unpack.sh sshd openssh-server libwrap0)
[ $# -gt 0 ] || exit 0

cd "$1"
mkdir files
cp -a "$home"/usr/sbin/sshd "$home"/usr/lib/*/libwrap.so* .
ssh-keygen -q -t ed25519 -N '' -f host-key
ssh-keygen -q -t ed25519 -N '' -f key
printf '%s\n' "HostKey $PWD/host-key" "AuthorizedKeysFile $PWD/key.pub" 'StrictModes no' 'PasswordAuthentication no' \
    'Subsystem sftp internal-sftp' >config
# Since OpenSSH 9.8 it has several programs.
for part in session auth; do
    [ -e "$home/usr/lib/openssh/sshd-$part" ] || continue
    cp "$home/usr/lib/openssh/sshd-$part" .
    echo "Sshd${part}Path $PWD/sshd-$part" >>config
done
# As root, it would need a user and a folder of its own on this machine.
user=$(id -un) as_user=
if [ "$user" = root ]; then
    user=daemon as_user="setpriv --reuid daemon --regid daemon --clear-groups"
    chown -R daemon .
fi
echo "LD_LIBRARY_PATH=$PWD exec $as_user $PWD/sshd -i -f $PWD/config -E $PWD/log" >serve
echo "$user"
