//! `pontoon acme`: automatic certificates.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::traffic::acme::{Acme, HostName, RetryOrders, SetAcme};
use pontoon_api::traffic::edge::{CertificateState, NamedCertificate};
use pontoon_kit::clock;
use pontoon_model::AcmeSettings;

use crate::error::Usage;
use crate::output::{self, NONE, or_none, pairs, short, table};
use crate::session::Session;
use crate::small_file::{self, MOST_PEM};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Order and renew a certificate for every domain without an uploaded one
    Set(SetArgs),
    /// Show the ACME account and the certificate of each host name
    Show,
    /// Retry failed orders now
    Retry {
        /// Retry only the order for this host name
        host: Option<String>,
    },
    /// Stop ordering and renewing certificates; existing ones stay in use until they expire
    Off,
}

/// Arguments of `acme set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Contact address for the certificate authority
    #[arg(long)]
    pub email: Option<String>,
    /// URL of the ACME directory [default: Let's Encrypt]
    #[arg(long)]
    pub directory: Option<String>,
    /// Use Let's Encrypt's staging directory, for tests: browsers do not trust its certificates
    #[arg(long, conflicts_with = "directory")]
    pub staging: bool,
    /// CA certificate of a private ACME directory (PEM file)
    #[arg(long, value_name = "FILE", requires = "directory")]
    pub ca_file: Option<PathBuf>,
    /// Key ID for external account binding, which ZeroSSL and others require
    #[arg(long, value_name = "ID", requires = "eab_hmac")]
    pub eab_kid: Option<String>,
    /// HMAC key for external account binding, or @FILE
    #[arg(long, value_name = "KEY", requires = "eab_kid")]
    pub eab_hmac: Option<String>,
    /// Do not order a certificate for this host name; can be repeated
    #[arg(long, value_name = "HOST")]
    pub except: Vec<String>,
    /// Agree to the authority's terms of service, and replace all settings. Without it, only those that you name change
    #[arg(long)]
    pub agree_tos: bool,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Set(args) => set(session, args).await,
        Verb::Show => Ok(output::print(session.format, &session.client.send(call::show_acme()).await?, show)?),
        Verb::Retry { host } => {
            let changed = session.client.send(call::retry_orders(&RetryOrders { host })).await?;
            Ok(output::print(session.format, &changed, |_| {
                "retrying now; `pontoon acme show` shows the result".to_owned()
            })?)
        }
        Verb::Off => {
            let changed = session.client.send(call::end_acme()).await?;
            Ok(output::print(session.format, &changed, |_| {
                "certificates are no longer ordered or renewed; existing ones stay in use until they expire".to_owned()
            })?)
        }
    }
}

async fn set(session: &Session, args: SetArgs) -> anyhow::Result<()> {
    let names_authority = args.directory.is_some() || args.staging;
    if !args.agree_tos && (names_authority || !session.client.send(call::show_acme()).await?.on) {
        let terms = match &args.directory {
            Some(directory) => format!("the terms of service of {directory}"),
            None => "the terms of service of Let's Encrypt at https://letsencrypt.org/repository".to_owned(),
        };
        return Err(Usage(format!("read {terms}, then add --agree-tos")).into());
    }
    let read =
        |path: &PathBuf| small_file::read(path, MOST_PEM).with_context(|| format!("cannot read {}", path.display()));
    let hmac = match args.eab_hmac.as_deref().map(|text| (text, text.strip_prefix('@'))) {
        Some((_, Some(path))) => Some(read(&path.into())?.trim().to_owned()),
        Some((text, None)) => Some(text.to_owned()),
        None => None,
    };
    let staging = args.staging.then(|| AcmeSettings::LETS_ENCRYPT_STAGING.to_owned());
    let body = SetAcme {
        directory: args.directory.or(staging),
        email: args.email.unwrap_or_default(),
        agree_tos: args.agree_tos,
        authority: args.ca_file.as_ref().map(read).transpose()?,
        eab_kid: args.eab_kid,
        eab_hmac: hmac,
        except: args.except,
    };
    let changed = session.client.send(call::set_acme(&body)).await?;
    let done = match (args.agree_tos, &body.directory) {
        (false, _) => "changed; `pontoon acme show` shows the settings".to_owned(),
        (true, directory) => format!(
            "the cluster now orders and renews a certificate from {} for every domain without an uploaded one. This \
             needs DNS records that point to the balancers, and port 80 or 443 open to the internet; `pontoon acme \
             show` shows the state of each domain",
            directory.as_deref().unwrap_or("Let's Encrypt")
        ),
    };
    Ok(output::print(session.format, &changed, |_| done)?)
}

fn show(acme: &Acme) -> String {
    let head = match acme.on {
        false => "automatic certificates are off; `pontoon acme set` turns them on".to_owned(),
        true => {
            let account = match (&acme.account, &acme.error) {
                (_, Some(error)) => error.clone(),
                (Some(account), None) => account.clone(),
                (None, None) => "being created".to_owned(),
            };
            let except = Some(acme.except.join(" ")).filter(|text| !text.is_empty());
            pairs([
                ("directory", or_none(acme.directory.as_ref())),
                ("email", or_none(acme.email.as_ref())),
                ("account", account),
                ("except", or_none(except)),
            ])
        }
    };
    let row = |one: &HostName| {
        let next = one.certificate.next.map(time_until).unwrap_or_default();
        [one.host.clone(), state(&one.certificate), next, or_none(one.certificate.error.as_ref())]
    };
    if acme.names.is_empty() {
        let wildcard = "With name servers, the wildcard is ordered once `pontoon domain base` finds the delegation.";
        return format!("{head}\n\nno app has a domain; add one with `pontoon domain create`\n{wildcard}");
    }
    format!("{head}\n\n{}", table(["HOST", "CERTIFICATE", "NEXT ORDER", "LAST ERROR"], acme.names.iter().map(row)))
}

/// The certificate of a host name, in a few words.
pub(super) fn state(one: &NamedCertificate) -> String {
    let ends = || match one.ends.map(|ends| ends.checked_sub(clock::unix_millis())) {
        Some(Some(left)) => format!(", expires in {}", short(Duration::from_millis(left))),
        _ => String::new(),
    };
    match one.certificate {
        CertificateState::Uploaded => format!("uploaded{}", ends()),
        CertificateState::Ordered => format!("issued{}", ends()),
        CertificateState::Waits if one.error.is_some() => "none yet: order failed".to_owned(),
        CertificateState::Waits => "being ordered".to_owned(),
        CertificateState::Wildcard => "none: upload one (`pontoon cert create`)".to_owned(),
        CertificateState::None => NONE.to_owned(),
        CertificateState::Unknown => "unknown to this version of pontoon".to_owned(),
    }
}

/// `in 10m`, or `now` if the time has passed.
pub(super) fn time_until(at: u64) -> String {
    match at.checked_sub(clock::unix_millis()) {
        Some(left) if left > 0 => format!("in {}", short(Duration::from_millis(left))),
        _ => "now".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn name(host: &str, certificate: CertificateState, ends: Option<u64>, error: Option<&str>) -> HostName {
        let now = clock::unix_millis();
        let next = matches!(certificate, CertificateState::Ordered | CertificateState::Waits).then_some(now + 605_000);
        let certificate = NamedCertificate {
            certificate,
            fingerprint: None,
            ends: ends.map(|days| now + days * 86_400_000 + 5_000),
            next,
            error: error.map(str::to_owned),
        };
        HostName { host: host.into(), certificate }
    }

    #[test]
    fn each_host_name_shows_its_certificate_and_the_last_error() {
        let mut acme = Acme {
            on: true,
            directory: Some("https://a.b/dir".into()),
            email: Some("you@a.b".into()),
            private_authority: false,
            eab_kid: None,
            except: vec!["x.a.b".into()],
            account: None,
            error: None,
            names: vec![
                name("a.b", CertificateState::Ordered, Some(60), None),
                name("b.b", CertificateState::Waits, None, Some("port 80 cannot be reached")),
                name("*.c.b", CertificateState::Wildcard, None, None),
                name("d.b", CertificateState::Uploaded, Some(9), None),
                name("x.a.b", CertificateState::None, None, None),
            ],
        };
        expect![[r#"
            directory:  https://a.b/dir
            email:      you@a.b
            account:    being created
            except:     x.a.b

            HOST    CERTIFICATE                                NEXT ORDER   LAST ERROR
            a.b     issued, expires in 60d                     in 10m       -
            b.b     none yet: order failed                     in 10m       port 80 cannot be reached
            *.c.b   none: upload one (`pontoon cert create`)   -            -
            d.b     uploaded, expires in 9d                    -            -
            x.a.b   -                                          -            -"#]]
        .assert_eq(&show(&acme));
        acme.names.clear();
        acme.on = false;
        assert!(show(&acme).starts_with("automatic certificates are off; `pontoon acme set`"), "{}", show(&acme));
    }
}
