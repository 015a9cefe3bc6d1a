#!/bin/sh
# Puts copies of /srv/release into its subfolders. Each differs in one thing.
set -eu
cd /srv/release
minisign -G -W -s /srv/keys/other.key -p /srv/keys/other.pub

renumber() ( # FOLDER VERSION
    cd "$1"
    mv -- *.deb "pontoon_$2-1_$(dpkg --print-architecture).deb"
    sha256sum -- *.deb >SHA256SUMS
    minisign -S -s /srv/keys/ours.key -m SHA256SUMS
    sed -i "s|^PONTOON_RELEASE_VERSION=.*|PONTOON_RELEASE_VERSION=$2|" install.sh
)

for name in package sums key older newer index; do
    mkdir "$name"
    find . -maxdepth 1 -type f ! -name '*.tar.gz' -exec cp -t "$name" {} +
done
renumber older 0.0.9
renumber newer 99.0.0
cp -r newer newer-package
truncate --size +1 package/*.deb newer-package/*.deb sums/*.deb
(cd sums && sha256sum -- *.deb >SHA256SUMS)
minisign -S -s /srv/keys/other.key -m key/SHA256SUMS
sed -i "s|^PONTOON_RELEASE_KEY=.*|PONTOON_RELEASE_KEY=$(tail -n 1 /srv/keys/other.pub)|" key/install.sh
sed -i 's/^Version: .*/Version: 99/' index/Packages
