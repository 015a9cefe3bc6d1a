//! `pontoon domain`: the domains that apps are served at.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use pontoon_api::query::{AppQuery, DomainQuery};
use pontoon_api::traffic::dns::SetCloudflare;
use pontoon_api::traffic::edge::{AddDomain, CertificateState, Domain, DomainAdded};
use pontoon_api::{Balancer, call};
use pontoon_model::{AcmeSettings, AppName};

use super::{access, base_domain};
use crate::args::{AppArg, Format};
use crate::error::Usage;
use crate::output::{self, age, table};
use crate::session::{Session, app_of};
use crate::small_file;
use crate::verb::builds::which_app;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Add a domain with HTTPS to an app, and print the DNS records to create
    #[command(visible_alias = "add")]
    Create(CreateArgs),
    /// Remove a domain from an app
    Remove(DomainArgs),
    /// Check whether a domain's DNS records point to the cluster
    Check {
        /// Domain to check, e.g. shop.example.org
        domain: String,
    },
    /// Show the base domain and its DNS records, change it, or make the balancers its name servers
    Base(base_domain::BaseArgs),
    /// Keep the records of a domain at Cloudflare on the healthy balancers; for an apex domain, which cannot be a CNAME
    Cloudflare {
        /// Domain whose A and AAAA records are replaced, e.g. example.org
        domain: String,
        /// Read the API token from this file, or - for standard input
        #[arg(long, value_name = "FILE", required_unless_present = "off")]
        token_file: Option<PathBuf>,
        /// Leave the records as they are from now on, and forget the token
        #[arg(long, conflicts_with = "token_file")]
        off: bool,
    },
    /// Redirect example.org to www.example.org or vice versa; the app needs both domains
    Www(access::WwwArgs),
    /// List the domains of all apps, or of one
    #[command(mut_arg("app", |app| app.help("List only the domains of this app")))]
    List {
        #[command(flatten)]
        app: AppArg,
    },
}

/// Arguments of `domain create` and `domain remove`.
#[derive(Debug, Args)]
pub struct DomainArgs {
    /// Domain such as shop.example.org or *.example.org, optionally with a path prefix, as in example.org/shop
    pub domain: String,
    #[command(flatten)]
    pub app: AppArg,
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    #[command(flatten)]
    pub named: DomainArgs,
    /// Agree to the terms of Let's Encrypt without being asked, if automatic certificates are still off
    #[arg(long)]
    pub agree_tos: bool,
    /// Contact address for Let's Encrypt, if this turns automatic certificates on
    #[arg(long)]
    pub email: Option<String>,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Create(args) => add(session, &args).await,
        Verb::Remove(args) => {
            let (domain, app) = (parse(&args.domain)?, app_of(&args.app)?);
            let changed =
                session.client.send(call::remove_domain(&app, &DomainQuery { domain: domain.to_string() })).await?;
            Ok(output::print(session.format, &changed, |_| format!("removed {domain} from {app}"))?)
        }
        Verb::Check { domain } => {
            let check = session.client.send(call::check_dns(parse(&domain)?.host())).await?;
            output::print(session.format, &check, |check| check.text.clone())?;
            if check.leads_here { Ok(()) } else { bail!("the DNS records do not point to a known balancer") }
        }
        Verb::Base(args) => base_domain::run(session, args).await,
        Verb::Cloudflare { domain, token_file, .. } => {
            let name = parse(&domain)?.host().to_owned();
            let Some(file) = token_file else {
                return session
                    .change(call::end_cloudflare(&name), format!("the records of {name} stay as they are"))
                    .await;
            };
            let token = small_file::read_or_stdin(&file, small_file::MOST_SECRET)
                .with_context(|| format!("cannot read the token from {}", file.display()))?;
            let changed = session.client.send(call::set_cloudflare(&name, &SetCloudflare { token })).await?;
            changed.notes.iter().for_each(|note| output::note(note));
            Ok(output::print(session.format, &changed, |_| {
                format!("the records of {name} now follow the healthy balancers")
            })?)
        }
        Verb::Www(args) => access::www(session, args).await,
        Verb::List { app } => {
            let domains = session.client.send(call::list_domains(&AppQuery { app: app.app.clone() })).await?;
            Ok(output::print(session.format, &domains, |all| list(all))?)
        }
    }
}

/// Asks for the consent to the authority's terms if that is all that HTTPS needs.
async fn add_with_consent(session: &Session, app: &AppName, mut request: AddDomain) -> anyhow::Result<DomainAdded> {
    let added = session.client.send(call::add_domain(app, &request)).await?;
    let question = format!(
        "Get certificates for HTTPS from Let's Encrypt? That agrees to its terms, at {}",
        AcmeSettings::LETS_ENCRYPT_TERMS
    );
    if !added.awaits_consent || !crate::confirm::can_ask() || !which_app::confirm(&question, true)? {
        return Ok(added);
    }
    request.agree_tos = true;
    let agreed = session.client.send(call::add_domain(app, &request)).await;
    let agreed = agreed.with_context(|| format!("{} was added, but has no HTTPS", request.domain))?;
    Ok(DomainAdded { already: added.already, ..agreed })
}

async fn add(session: &Session, args: &CreateArgs) -> anyhow::Result<()> {
    let (domain, app) = (parse(&args.named.domain)?, app_of(&args.named.app)?);
    domain.check_reachable().map_err(|error| Usage(error.to_string()))?;
    let request = AddDomain { domain: domain.to_string(), agree_tos: args.agree_tos, email: args.email.clone() };
    let added = add_with_consent(session, &app, request).await?;
    output::print(session.format, &added, |added| match added.already {
        true => format!("{app} already has the domain {domain}"),
        false => format!("{app} is now served at {domain}"),
    })?;
    match &added.records {
        Some(records) if session.format == Format::Table && !records.is_empty() => {
            output::note(&format!("create these DNS records:\n\n{}", output::dns_records(records)));
            // An alias is a single record.
            if records.len() > 1 {
                output::note(
                    "These records keep leading to a site that is lost. docs/traffic/name-servers.md shows how they can follow the healthy ones.",
                );
            }
        }
        Some(_) => {}
        None => note_records(session, domain.host()).await,
    }
    added.changed.notes.iter().for_each(|note| output::note(note));
    if added.awaits_consent {
        output::note(&format!(
            "{domain} has no HTTPS. To agree to the terms of Let's Encrypt ({}) and get a certificate, run `pontoon \
             domain create {domain} --app {app} --agree-tos`",
            AcmeSettings::LETS_ENCRYPT_TERMS
        ));
    }
    if session.format == Format::Table {
        // Only a hint: the domain was added.
        let all = session.client.send(call::list_domains(&AppQuery::of(&app))).await.unwrap_or_default();
        let new = all.iter().find(|one| one.domain == domain.to_string());
        if let Some(new) = new.filter(|new| new.certificate.certificate == CertificateState::Waits) {
            let why = match new.certificate.error {
                Some(_) => "the last order of its certificate has failed",
                None => "its certificate is being ordered",
            };
            output::note(&format!("HTTPS does not work yet: {why}; see `pontoon domain list`"));
        }
    }
    Ok(())
}

/// For a caller that may not see the exact ones.
pub(super) async fn note_records(session: &Session, host: &str) {
    if session.format == Format::Table {
        // A token for one app may not list the balancers; the records are then described in general.
        let balancers = session.client.send(call::list_balancers()).await.unwrap_or_default();
        output::note(&records(host, &balancers));
    }
}

/// Parses a domain here, so that an invalid one is wrong usage (exit code 2).
fn parse(text: &str) -> anyhow::Result<pontoon_model::Domain> {
    Ok(pontoon_api::traffic::typed_domain::parse(text).map_err(Usage)?)
}

/// The DNS records that point `host` to the balancers.
fn records(host: &str, balancers: &[Balancer]) -> String {
    let (hidden, dialable): (Vec<_>, Vec<_>) = balancers.iter().partition(|one| one.dials_out());
    let addresses: BTreeSet<_> =
        dialable.iter().filter_map(|one| one.listen.parse::<SocketAddr>().ok()).map(|address| address.ip()).collect();
    if addresses.is_empty() {
        return format!(
            "create DNS records that point {host} to the balancers; `pontoon balancer list` shows them to a cluster admin"
        );
    }
    let record = |ip: &std::net::IpAddr| format!("    {host}. {} {ip}", if ip.is_ipv4() { "A" } else { "AAAA" });
    let lines: Vec<String> = addresses.iter().map(record).collect();
    let left_out = hidden.iter().map(|one| {
        format!(
            "\nbalancer {} cannot be dialled from outside its site: add its router's address only if that forwards ports 80 and 443\n",
            one.name
        )
    });
    format!(
        "create these DNS records (use the balancers' public addresses if they differ):\n\n{}\n{}",
        lines.join("\n"),
        left_out.collect::<String>()
    )
}

fn list(domains: &[Domain]) -> String {
    let row = |one: &Domain| {
        let failed = one.certificate.error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
        let certificate = format!("{}{failed}", super::acme::state(&one.certificate));
        let forwarding = one.forwarding.shown().map(|how| format!(" ({how})")).unwrap_or_default();
        [one.domain.clone(), format!("{}{forwarding}", one.app), age(one.added_at), certificate]
    };
    table(["DOMAIN", "APP", "AGE", "CERTIFICATE"], domains.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn the_records_name_each_address_once() {
        let balancer = |listen: &str| Balancer {
            name: "lb".parse().unwrap(),
            site: "east".parse().unwrap(),
            listen: listen.into(),
            applied: None,
            peer: None,
            connected: None,
        };
        let all = [
            balancer("192.0.2.1:80"),
            balancer("192.0.2.1:8080"),
            balancer("[2001:db8::1]:80"),
            Balancer { peer: Some("dials-out".into()), ..balancer("192.168.1.5:80") },
        ];
        expect![[r#"
            create these DNS records (use the balancers' public addresses if they differ):

                a.example. A 192.0.2.1
                a.example. AAAA 2001:db8::1

            balancer lb cannot be dialled from outside its site: add its router's address only if that forwards ports 80 and 443
        "#]]
        .assert_eq(&records("a.example", &all));
        assert!(records("a.example", &[]).contains("`pontoon balancer list` shows them"));
    }
}
