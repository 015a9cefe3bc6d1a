#!/bin/sh
# usage: router.sh NETWORK
# Sets up the router, which forwards between the sites and nowhere else.
set -eu
ip route del default
# Tracks connections from the start, so that a later rule knows who opened them.
iptables -A FORWARD -m conntrack --ctstate NEW
for chain in POWER CUT; do
    iptables -N $chain
    iptables -A FORWARD -j $chain
done
# As on the internet, nobody says that a private address leads nowhere.
ip route add blackhole 192.168.0.0/16
# Table 100 is empty until delay.py runs. What that writes back must not be delayed again.
ip rule add pref 10 iif delay lookup main
ip rule add pref 20 from "$1" to "$1" lookup 100
