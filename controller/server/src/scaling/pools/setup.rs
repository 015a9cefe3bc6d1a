//! What a rented machine runs when it starts for the first time: it gets Docker and this program, and joins.

use std::net::SocketAddr;

/// What the script needs to know.
#[cfg_attr(test, derive(Default))]
pub(crate) struct Setup<'s> {
    /// Where controllers accept agents.
    pub(crate) controllers: &'s [SocketAddr],
    /// Their REST APIs, from which the machine gets `pontoon`.
    pub(crate) rest: &'s [SocketAddr],
    pub(crate) plain_http: bool,
    /// The cluster's authorities, as PEM.
    pub(crate) authorities: &'s str,
    /// For one agent.
    pub(crate) join_token: &'s str,
    /// An API token for the download only.
    pub(crate) api_token: &'s str,
    pub(crate) name: &'s str,
    pub(crate) site: &'s str,
}

/// The script, as cloud-init runs it. None of its values has a quote.
pub(crate) fn script(setup: &Setup<'_>) -> String {
    let Setup { controllers, rest, plain_http, authorities, join_token, api_token, name, site } = setup;
    let [controllers, rest] =
        [controllers, rest].map(|all| all.iter().map(|address| format!("'{address}'")).collect::<Vec<_>>().join(" "));
    let scheme = if *plain_http { "http" } else { "https" };
    format!(
        r#"#!/bin/sh
# Makes this machine a host of a Pontoon cluster.
set -eu
export DEBIAN_FRONTEND=noninteractive
until apt-get update -q && apt-get install -yq docker.io curl ca-certificates debootstrap iproute2 iptables; do sleep 5; done
# Debian 13 only recommends it, and some images install no recommendations.
until command -v docker || apt-get install -yq docker-cli; do sleep 5; done
umask 077
mkdir -p /var/lib/pontoon
cat >/var/lib/pontoon/first-ca.pem <<'PEM'
{authorities}
PEM
# Any controller will do. Its certificate names the role, not an address.
load() {{
    for controller in {rest}; do
        curl -sSf --connect-timeout 10 --cacert /var/lib/pontoon/first-ca.pem --connect-to "::$controller" \
            -H 'Authorization: Bearer {api_token}' -o /usr/local/bin/pontoon \
            "{scheme}://controller.pontoon.internal/v1/program?machine=$(uname -m)" && return
    done
    return 1
}}
join() {{
    for controller in {controllers}; do
        /usr/local/bin/pontoon agent join "$controller" --token {join_token} --name {name} --site {site} && return
    done
    return 1
}}
# A machine that does not get through this is given back.
until load; do sleep 5; done
chmod 755 /usr/local/bin/pontoon
until join; do sleep 5; done
cat >/etc/systemd/system/pontoon-agent.service <<'UNIT'
[Unit]
Description=Pontoon agent
Wants=network-online.target docker.service
After=network-online.target docker.service

[Service]
ExecStart=/usr/local/bin/pontoon agent --config /var/lib/pontoon/agent/config.toml
Restart=always
RestartSec=1
OOMScoreAdjust=-900
KillMode=process
Environment=PONTOON_KEEP_CONNECTIONS=1
Environment=MIMALLOC_PURGE_DELAY=10
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
UNIT
systemctl daemon-reload
systemctl enable --now pontoon-agent
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const PACKAGED: &str = include_str!("../../../../../ansible/roles/pontoon/templates/pontoon-agent.service.j2");

    #[test]
    fn the_agent_gets_the_environment_of_the_packaged_unit() {
        let script = script(&Setup::default());
        let variables =
            |unit: &str| Vec::from_iter(unit.lines().filter(|line| line.starts_with("Environment="))).join(" ");
        assert_eq!(variables(&script), variables(PACKAGED));
    }
}
