//! `pontoon domain base`: the domain below which apps get their default names.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};
use pontoon_api::call;
use pontoon_api::traffic::dns::{BaseDomain, SetNameServers};
use pontoon_api::traffic::edge::SetBaseDomain;

use crate::args::{Format, parse_base_domain};
use crate::output::{self, dns_records};
use crate::session::Session;

/// Until the leader has told the balancers their addresses, and they have opened their port.
const START_TIME: Duration = Duration::from_secs(6);

#[derive(Debug, Args)]
pub struct BaseArgs {
    /// The new base domain, e.g. apps.example.org; every app moves to APP.DOMAIN at once
    #[arg(value_parser = parse_base_domain)]
    domain: Option<String>,
    /// Whether the balancers answer its DNS queries, with the addresses of those that are healthy
    #[arg(long, value_name = "on|off", hide_possible_values = true)]
    name_servers: Option<Switch>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Switch {
    On,
    Off,
}

pub(super) async fn run(session: &Session, BaseArgs { domain, name_servers }: BaseArgs) -> anyhow::Result<()> {
    let (client, mut last) = (&session.client, None);
    if let Some(domain) = &domain {
        ensure!(
            name_servers != Some(Switch::On) || domain.contains('.'),
            "nobody can delegate {domain} to the balancers; choose a base domain of your own, such as apps.example.org"
        );
        let changed = client.send(call::set_base_domain(&SetBaseDomain { base_domain: domain.clone() })).await?;
        last = Some((changed, format!("apps are now served at APP.{domain}")));
    }
    if let Some(switch) = name_servers {
        let sent = client.send(call::set_name_servers(&SetNameServers { on: switch == Switch::On })).await;
        let changed = match &last {
            Some((_, done)) => sent.with_context(|| format!("{done}, but setting the name servers failed"))?,
            None => sent?,
        };
        let done = if switch == Switch::On { "are now" } else { "are no longer" };
        last = Some((changed, format!("the balancers {done} the name servers of the base domain")));
    }
    let Some((changed, done)) = last else {
        let base = client.send(call::show_base_domain()).await?;
        output::print(session.format, &base, show)?;
        ensure!(base.faults.is_empty(), "visitors may not find the apps below {}", base.name);
        return Ok(());
    };
    output::print(session.format, &changed, |_| done)?;
    if session.format == Format::Table {
        let began = Instant::now();
        match (client.send(call::show_base_domain()).await, domain) {
            (Err(error), Some(domain)) if !error.is_temporary() => {
                super::domain::note_records(session, &format!("*.{domain}")).await;
            }
            (Ok(base), _) if base.name_servers => {
                tokio::time::sleep(START_TIME.saturating_sub(began.elapsed())).await;
                output::note(&show(&client.send(call::show_base_domain()).await?));
            }
            (base, _) => output::note(&show(&base?)),
        }
    }
    Ok(())
}

fn show(BaseDomain { name, name_servers, records: all, faults, cloudflare, notes }: &BaseDomain) -> String {
    let lines =
        |what, all: &[String]| String::from_iter(all.iter().map(|one| format!("\n{what}: {}", output::one_line(one))));
    let verdict = match (name_servers, faults.is_empty()) {
        (false, _) => {
            "With --name-servers on, these names follow the healthy balancers by themselves, and get HTTPS.".to_owned()
        }
        (true, true) => format!("{name} is delegated to the balancers."),
        (true, false) => "`pontoon domain base` checks again.".to_owned(),
    };
    format!(
        "Apps are served at APP.{name}. That needs these records at your DNS provider:\n\n{}\n{}{}{}\n{verdict}",
        dns_records(all),
        lines("problem", faults),
        lines("note", notes),
        lines("kept up to date at Cloudflare", cloudflare)
    )
}
