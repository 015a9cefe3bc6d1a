//! What a link costs a database client that waits for each answer.

use anyhow::{Context, Result};
use pontoon_testbed::lab::{Database, Options, Site};

use crate::figure;

/// Of short runs by turns, so that other programs disturb both alike.
const ROUNDS: usize = 9;
const SECONDS: u32 = 2;
/// Where the database's machine publishes the server for the direct connection from another one.
const PUBLISHED_PORT: u16 = 15432;

/// `pgbench --select-only` with one client, on the database's host and on another.
pub fn run() -> Result<()> {
    Database::run(Options::measured(), 1, |database| {
        let (lab, machines) = (&database.lab, &database.lab.machines);
        database.ledger.stop_clients();
        let inspect = |site, app: &str, format: &str| -> Result<String> {
            let found = format!("$(docker ps --quiet --filter label=pontoon.app={app})");
            Ok(machines.on(site, &format!("docker inspect --format '{format}' {found}"))?.trim().to_owned())
        };
        let address = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        let mut servers = Site::THREE.into_iter().map(|site| (site, inspect(site, Database::NAME, address)));
        let (near, ip) = servers.find_map(|(site, ip)| Some((site, ip.ok()?))).context("no server runs")?;
        let far = near.others()[0];
        let with_pgbench = "docker images --quiet | while read -r image; do \
            if docker run --rm --entrypoint test $image -d /usr/lib/postgresql; then echo $image; break; fi; done";
        let image = machines.on(far, with_pgbench)?.trim().to_owned();
        let publish = format!(
            "iptables -t nat -I PREROUTING -p tcp --dport {PUBLISHED_PORT} -j DNAT --to-destination {ip}:5432; \
             iptables -I DOCKER-USER -m conntrack --ctstate DNAT --ctorigdstport {PUBLISHED_PORT} -j ACCEPT; \
             iptables -t raw -I PREROUTING -j ACCEPT"
        );
        machines.on(near, &publish)?;

        // Without TLS, which would make the direct connection slower, too.
        let url = format!("{}?sslmode=disable", lab.ok(&["db", "url", Database::NAME])?.trim());
        let (user, _) = url.rsplit_once('@').context("the URL has no user")?;
        let name = url.rsplit('/').next().unwrap_or_default();
        let pgbench = |site, network: &str, server: Option<&str>, options: &str| {
            let url = server.map_or(url.clone(), |server| format!("{user}@{server}/{name}"));
            let program = format!("/usr/lib/postgresql/*/bin/pgbench {options} \"$0\"");
            machines.on(
                site,
                &format!(
                    "docker run --rm --pull never --network {network} --entrypoint sh {image} -c '{program}' '{url}'"
                ),
            )
        };
        let app = |site| inspect(site, "ledger", "container:{{.Id}}");
        pgbench(near, &app(near)?, None, "--initialize")?;
        let rate = |site, network: &str, server: Option<&str>| -> Result<f64> {
            let output = pgbench(site, network, server, &format!("--select-only --no-vacuum --time {SECONDS}"))?;
            let tps = output.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse().ok());
            tps.with_context(|| format!("pgbench printed {output}"))
        };
        let published = format!("{}:{PUBLISHED_PORT}", machines.network().address(near));
        let ways = [
            (near, "host".to_owned(), Some(ip.as_str())),
            (near, app(near)?, None),
            (far, "host".to_owned(), Some(published.as_str())),
            (far, app(far)?, None),
        ];
        let mut rates = [const { Vec::new() }; 4];
        for _ in 0..ROUNDS {
            for ((site, network, server), rates) in ways.iter().zip(&mut rates) {
                rates.push(rate(*site, network, *server)?);
            }
        }
        eprintln!("{rates:.0?}");
        let [direct, linked, direct_from_far, linked_from_far] = rates.map(figure::median);
        figure::print_beside("link_same_host", linked, "/s", "direct", direct);
        figure::print_beside("link_other_host", linked_from_far, "/s", "direct", direct_from_far);
        figure::print_beside("link_other_host", linked_from_far, "/s", "direct-on-the-same-host", direct);
        Ok(())
    })
}
