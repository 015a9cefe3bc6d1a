//! `pontoon status`: a summary of the cluster and its problems, or what it would not survive.

use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use clap::builder::FalseyValueParser;
use pontoon_api::observability::outages::{Gap, Outage, Outages};
use pontoon_api::{Status, call};

use crate::client::Client;
use crate::output::{self, or_none, pairs};
use crate::publisher::{self, Signed};
use crate::session::Session;

/// `status` must not wait long for somebody else's server.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Show what would happen if each site or host failed now, and how to prevent it
    #[arg(long)]
    sites: bool,
    /// Also ask the server of this client's release whether there is a newer version of Pontoon
    #[arg(long, env = "PONTOON_CHECK_VERSION", value_parser = FalseyValueParser::new())]
    check_version: bool,
}

pub async fn run(session: &Session, args: StatusArgs) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    if args.sites {
        let outages = match client.send(call::show_outages()).await {
            Err(error) if error.is_not_found() => {
                bail!("this controller is too old for --sites; see `pontoon upgrade --check`")
            }
            outages => outages?,
        };
        output::print(format, &outages, show_outages)?;
    } else {
        output::print(format, &client.send(call::show_status()).await?, show)?;
    }
    if args.check_version {
        let unknown = |error| format!("warning: cannot tell whether there is a newer version: {error:#}");
        output::note(&compare_versions(client).await.unwrap_or_else(unknown));
    }
    Ok(())
}

async fn compare_versions(client: &Client) -> anyhow::Result<String> {
    let url = publisher::url().context("this client is not from a release; set PONTOON_RELEASE_URL")?;
    let cluster = client.send(call::check_upgrade()).await?;
    let opened = tokio::time::timeout(VERSION_TIMEOUT, Signed::open(&url, &cluster)).await;
    let offered = opened.ok().with_context(|| format!("{url} does not answer"))??.version;
    Ok(match publisher::running_versions(&cluster).iter().flatten().any(|running| *running < offered) {
        true => format!("Pontoon {offered} is available; `pontoon upgrade` installs it"),
        false => format!("{url} has no newer version of Pontoon"),
    })
}

fn show_outages(Outages { outages, unchecked, verdicts }: &Outages) -> String {
    let of_outage = |outage: &Outage| {
        let is_its_site = |other: &&Outage| other.site == outage.site && other.host.is_none() && outage.host.is_some();
        show_outage(outage, outages.iter().find(is_its_site))
    };
    let unchecked = unchecked.iter().map(|sentence| format!("not checked: {sentence}")).collect::<Vec<_>>().join("\n");
    let verdicts =
        Vec::from_iter(verdicts.iter().map(|verdict| output::one_line(&verdict.to_string()).into_owned())).join("\n");
    let parts = outages.iter().map(of_outage).chain([unchecked, verdicts].into_iter().filter(|text| !text.is_empty()));
    parts.collect::<Vec<_>>().join("\n\n")
}

/// For a host, `of_site` is the outage of its whole site.
pub(super) fn show_outage(outage: &Outage, of_site: Option<&Outage>) -> String {
    let Outage { site, host, is_down, gaps, survived, failed_drill } = outage;
    let of_gap = |gap: &Gap| {
        let step = gap.next_step.as_ref().map(|step| format!("\n{:12}{step}", "")).unwrap_or_default();
        format!("\n  {:10}{}{step}", gap.severity.to_string(), output::one_line(&gap.message))
    };
    let what = host.as_ref().map_or(format!("site {site}"), |host| format!("host {host} in {site}"));
    let effects = match gaps.is_empty() {
        true if *is_down => format!("Now that {what} is down, the others do its work."),
        false if *is_down => format!("Now that {what} is down:{}", gaps.iter().map(of_gap).collect::<String>()),
        true => format!("If {what} fails, only requests in flight are lost."),
        false if of_site.is_some_and(|other| other.gaps == *gaps) => format!("If only {what} fails, the same happens."),
        false => format!("If {what} fails:{}", gaps.iter().map(of_gap).collect::<String>()),
    };
    let drill = survived.map(|drill| {
        format!("\nThe cluster survived a drill of {site} {} ago ({}).", output::age(drill.at), drill.operation)
    });
    let failed = failed_drill.map(|drill| {
        format!(
            "\nThe last drill of {site} failed {} ago; see `pontoon operation show {}`.",
            output::age(drill.at),
            drill.operation
        )
    });
    effects + &drill.unwrap_or_default() + &failed.unwrap_or_default()
}

fn show(status: &Status) -> String {
    let silent = if status.leader_silent { " (does not answer)" } else { "" };
    let figure = |some: u32, all: u32, state: &str| match status.is_stale() {
        true => format!("unknown without a leader (stale: {some} of {all} were {state})"),
        false => format!("{some} of {all} {state}"),
    };
    let mut lines = vec![
        ("leader", or_none(status.leader.as_ref().map(|leader| format!("{leader}{silent}")))),
        ("answered by", format!("{} (version {}, index {})", status.controller, status.version, status.index)),
        ("controllers", status.controllers_text()),
        ("hosts", figure(status.hosts_up, status.hosts, "up")),
        ("balancers", status.balancers_text()),
        ("apps", status.apps.to_string()),
        ("servos", figure(status.servos_ready, status.servos, "ready")),
        ("base domain", status.base_domain.clone()),
    ];
    lines.extend(status.second_copies.clone().map(|text| ("second copies", text)));
    if !status.image_updates.is_empty() {
        let apps = Vec::from_iter(status.image_updates.iter().map(|app| app.as_str())).join(", ");
        lines.push(("newer images", format!("for {apps}; see `pontoon image list`")));
    }
    lines.extend(status.problems.iter().map(|problem| ("problem", problem.clone())));
    pairs(lines)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_api::problems::{Problem, ProblemKind, Severity};

    use super::*;

    #[test]
    fn problems_come_last() {
        let status = Status {
            second_copies: None,
            version: "0.1.0".into(),
            controller: "north".into(),
            leader: Some("east".into()),
            leader_silent: true,
            index: 42,
            controllers: 3,
            hosts_up: 1,
            hosts: 2,
            balancers: 2,
            apps: 1,
            servos_ready: 1,
            servos: 2,
            feature_level: 2,
            base_domain: "localhost".into(),
            problems: vec!["host-west has been silent for 12 s".into()],
            problems_since: vec![1],
            problem_details: vec![Problem::new(Severity::Warning, ProblemKind::ControllerDown, "east", "")],
            image_updates: vec!["wiki".parse().unwrap()],
        };
        expect![[r#"
            leader:        east (does not answer)
            answered by:   north (version 0.1.0, index 42)
            controllers:   3 (1 down)
            hosts:         unknown without a leader (stale: 1 of 2 were up)
            balancers:     2
            apps:          1
            servos:        unknown without a leader (stale: 1 of 2 were ready)
            base domain:   localhost
            newer images:  for wiki; see `pontoon image list`
            problem:       host-west has been silent for 12 s"#]]
        .assert_eq(&show(&status));
        assert!(show(&Status { leader_silent: false, ..status }).contains("hosts:         1 of 2 up\n"));
    }
}
