//! The commands of `docs/tutorial.md`, with only addresses and keys replaced. The laptop is also the release's web
//! server and the certificate authority.

use anyhow::{Context, Result, ensure};
use pontoon_testbed::lab::Bucket;
use pontoon_testbed::lab::Site::{self, A, B, C, Laptop};
use pontoon_testbed::lab::servers::{Options, Servers};
use pontoon_testbed::manual;

const TUTORIAL: &str = include_str!("../../../docs/tutorial.md");

#[test]
fn the_tutorial_leads_from_one_server_to_a_drill_of_three_sites() -> Result<()> {
    ensure!(TUTORIAL.matches("\n## ").count() == 4, "the tutorial has a section that this test does not run");
    Servers::test(Options { sites: &[A, B, C], ..Options::default() }, |servers| {
        let (laptop, bucket) = (servers.laptop(), Bucket::start(&servers.machines)?);
        start_authority(servers)?;
        // The reader downloads it.
        laptop.ok("rm /usr/local/bin/pontoon")?;
        let text = for_the_lab(TUTORIAL, servers, &bucket)?;
        let follow = |heading| run(servers, &commands(&text, heading)?);

        point_names_to(servers, A)?;
        manual::shows("machine-add", &follow("One server")?)?;
        let state = "journalctl --unit pebble --lines 30; pontoon ps --app visits; pontoon acme show";
        let printed = follow("An app with a database and HTTPS")
            .with_context(|| laptop.output(state).unwrap_or_else(|error| format!("{error:#}")))?;
        let mut visits = printed.lines().filter_map(|line| line.strip_prefix("visit "));
        ensure!(visits.any(|count| count.parse::<u32>().is_ok()), "the app has not answered: {printed}");
        ["first-deploy", "domain-create"].iter().try_for_each(|sample| manual::shows(sample, &printed))?;
        point_names_to(servers, B)?;
        point_names_to(servers, C)?;
        let printed = follow("Three sites")?;
        ["third-site", "status-sites", "protect"].iter().try_for_each(|sample| manual::shows(sample, &printed))?;
        manual::shows("drill", &follow("A drill")?)?;
        manual::shows("status-after-drill", &laptop.says("pontoon status --sites", &["survived a drill of fra"])?)
    })
}

pub(super) fn start_authority(servers: &Servers) -> Result<()> {
    let (laptop, address) = (servers.laptop(), servers.address(Laptop));
    laptop.write("/srv/alerts.py", include_str!("alerts.py"))?;
    laptop.ok("systemd-run --unit alerts python3 -u /srv/alerts.py")?;
    laptop.write("/srv/authority.sh", include_str!("authority.sh"))?;
    laptop.ok(format!("sh /srv/authority.sh {address} {}", servers.address(A)))?;
    laptop.until(format!("curl -sSf --cacert /srv/ca.pem -o /srv/root.pem https://{address}:15000/roots/0"))
}

fn point_names_to(servers: &Servers, server: Site) -> Result<()> {
    let add = format!("echo {} visits.example.org visits.apps.example.org >>/etc/hosts", servers.address(server));
    servers.machines.sites().iter().try_for_each(|site| servers.on(*site).ok(&add))
}

pub(super) fn for_the_lab(page: &str, servers: &Servers, bucket: &Bucket) -> Result<String> {
    let authority = format!("--directory https://{}:14000/dir --ca-file /srv/ca.pem", servers.address(Laptop));
    let replacements = [
        ("https://example.org/pontoon", servers.release_url()),
        ("amd64", servers.laptop().output("dpkg --print-architecture")?),
        ("https://s3.example.org", bucket.endpoint.clone()),
        ("https://ntfy.sh/YOUR-TOPIC", format!("http://{}:8001/alerts", servers.address(Laptop))),
        ("YOUR-KEY", Bucket::KEYS[0].1.into()),
        ("YOUR-SECRET", Bucket::KEYS[1].1.into()),
        ("203.0.113.5", servers.address(A).to_string()),
        ("198.51.100.7", servers.address(B).to_string()),
        ("192.0.2.9", servers.address(C).to_string()),
        ("\npontoon domain create", format!("\npontoon acme set --agree-tos {authority}\npontoon domain create")),
    ];
    Ok(replacements.iter().fold(page.to_owned(), |text, (from, to)| text.replace(from, to)))
}

/// The shell blocks below a heading.
pub(super) fn commands(text: &str, heading: &str) -> Result<String> {
    let section = text.split("\n## ").find(|section| section.lines().next() == Some(heading));
    let section = section.with_context(|| format!("the tutorial has no section {heading:?}"))?;
    let commands: String = section.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect();
    ensure!(!commands.is_empty(), "the tutorial has no commands under {heading:?}");
    Ok(commands)
}

/// The variables stand in for what a release has compiled in, and for the system's trust in a real authority.
pub(super) fn run(servers: &Servers, commands: &str) -> Result<String> {
    servers.laptop().write("/root/section", commands)?;
    servers.laptop().output(format!(
        "cd; export PONTOON_RELEASE_URL={} PONTOON_RELEASE_KEY=$(tail -n 1 /srv/release/minisign.pub)
        CURL_CA_BUNDLE=/srv/root.pem bash -exo pipefail section 2>&1",
        servers.release_url()
    ))
}
