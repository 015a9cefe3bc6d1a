#!/bin/sh
# Installs Debian's Java unless /opt/java has one. Then it tells apt so, since Tomcat and Maven would bring a second.
# usage: add-java VERSION
set -eu

# Java's packages fail to install without this folder.
mkdir -p /usr/share/man/man1
[ -e /opt/java/origin ] || exec /pontoon/add-packages "openjdk-$1-jre-headless"
mkdir -p /tmp/java/DEBIAN
cat >/tmp/java/DEBIAN/control <<CONTROL
Package: pontoon-java
Version: $1
Architecture: all
Maintainer: Pontoon
Provides: default-jre-headless (= 2:1.99)
Description: Stands for /opt/java
CONTROL
dpkg-deb --build /tmp/java
dpkg --install /tmp/java.deb
rm -r /tmp/java /tmp/java.deb
