//! `pontoon cert`: the certificates that balancers use for HTTPS.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::traffic::acme::HostName;
use pontoon_api::traffic::edge::{Certificate, CertificateState, PutCertificate};
use pontoon_kit::clock;
use pontoon_model::CertificateOrigin;

use crate::args::Format;
use crate::output::{self, or_none, short, table};
use crate::session::Session;
use crate::small_file::{self, MOST_PEM};

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Upload a certificate and its key
    #[command(visible_alias = "add")]
    Create(CreateArgs),
    /// List the certificates
    List,
    /// Remove a certificate
    Remove {
        /// Fingerprint of the certificate, or a prefix of it, from `pontoon cert list`
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        fingerprint: String,
    },
}

/// Arguments of `cert create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// PEM file with the certificate and its intermediates
    pub chain: PathBuf,
    /// PEM file with the private key
    pub key: PathBuf,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Create(CreateArgs { chain, key }) => {
            let certificate = PutCertificate { chain: read(&chain)?, key: read(&key)? };
            let added = session.client.send(call::put_certificate(&certificate)).await?;
            let message = |added: &Certificate| {
                let names = added.names.join(", ");
                format!("balancers now use certificate {} for {names}; it {}", added.fingerprint.short(), expiry(added))
            };
            output::print(session.format, &added, message)?;
            if let Some(note) = &added.note {
                output::note(note);
            }
            Ok(())
        }
        Verb::List => {
            output::print(session.format, &session.client.send(call::list_certificates()).await?, |all| list(all))?;
            note_missing(session).await
        }
        Verb::Remove { fingerprint } => {
            let all = session.client.send(call::list_certificates()).await?;
            let digits = fingerprint.to_ascii_lowercase();
            let matching: Vec<_> = all.iter().filter(|one| one.fingerprint.to_string().starts_with(&digits)).collect();
            let [one] = matching.as_slice() else {
                bail!(
                    "{} certificates have a fingerprint that begins with {fingerprint:?}; `pontoon cert list` shows them all",
                    matching.len()
                );
            };
            let changed = session.client.send(call::remove_certificate(&one.fingerprint)).await?;
            let message = format!("removed certificate {} for {}", one.fingerprint.short(), one.names.join(", "));
            Ok(output::print(session.format, &changed, |_| message)?)
        }
    }
}

fn read(path: &Path) -> anyhow::Result<String> {
    let text = small_file::read(path, MOST_PEM);
    // Not text: it may be a binary format that can be converted.
    if text.as_ref().is_err_and(|error| error.kind() == ErrorKind::InvalidData)
        && let Some(advice) = std::fs::read(path).ok().and_then(|bytes| conversion_advice(&bytes, path))
    {
        bail!(advice);
    }
    text.with_context(|| format!("cannot read {}", path.display()))
}

/// How to convert a binary file to PEM. The first ASN.1 values tell its format (RFC 7292, 5280 and 5958).
fn conversion_advice(bytes: &[u8], path: &Path) -> Option<String> {
    let path = path.display();
    let (&[0x30, length, ..], true) = (bytes.first_chunk::<2>()?, bytes.len() > 8) else { return None };
    let header = if length & 0x80 == 0 { 2 } else { 2 + usize::from(length & 0x7f) };
    match bytes.get(header..)? {
        [0x02, 0x01, 0x03, ..] => Some(format!(
            "{path} is PKCS#12; convert it to PEM with `openssl pkcs12 -in {path} -nodes -out site.pem`, then run \
             `pontoon cert create site.pem site.pem`"
        )),
        [0x02, 0x01, ..] => Some(format!(
            "{path} is a binary key (DER); convert it to PEM with `openssl pkey -inform der -in {path} -out site.key`"
        )),
        [0x30, ..] => Some(format!(
            "{path} is a binary certificate (DER); convert it to PEM with `openssl x509 -inform der -in {path} -out site.pem`"
        )),
        _ => None,
    }
}

fn expiry(certificate: &Certificate) -> String {
    match certificate.ends.checked_sub(clock::unix_millis()) {
        Some(left) => format!("expires in {}", short(Duration::from_millis(left))),
        None => "has expired".to_owned(),
    }
}

fn list(certificates: &[Certificate]) -> String {
    let row = |one: &Certificate| {
        let origin = match one.origin {
            CertificateOrigin::Uploaded => "uploaded",
            CertificateOrigin::Ordered => "ordered",
        };
        let next = one.next.map(super::acme::time_until).unwrap_or_default();
        [
            one.fingerprint.short(),
            one.names.join(" "),
            origin.to_owned(),
            expiry(one),
            next,
            or_none(one.error.as_ref()),
        ]
    };
    table(["FINGERPRINT", "NAMES", "ORIGIN", "END", "NEXT ORDER", "LAST ERROR"], certificates.iter().map(row))
}

/// Lists the host names without a certificate below the table; not with `-o json`.
async fn note_missing(session: &Session) -> anyhow::Result<()> {
    if session.format != Format::Table {
        return Ok(());
    }
    // Not fatal: the list of certificates is printed already.
    let Ok(acme) = session.client.send(call::show_acme()).await else { return Ok(()) };
    let lacking =
        |one: &&HostName| matches!(one.certificate.certificate, CertificateState::Waits | CertificateState::Wildcard);
    for one in acme.names.iter().filter(lacking) {
        let why = one.certificate.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        let next =
            one.certificate.next.map(|at| format!("; next try {}", super::acme::time_until(at))).unwrap_or_default();
        output::note(&format!("{}: {}{why}{next}", one.host, super::acme::state(&one.certificate)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_model::Digest;

    use super::*;

    #[test]
    fn a_binary_file_is_refused_with_the_command_that_converts_it_to_pem() {
        let long = |start: &[u8]| [start, &[0; 600]].concat();
        for (bytes, part) in [
            (long(&[0x30, 0x82, 9, 1, 2, 1, 3]), "openssl pkcs12 -in site.bin -nodes"),
            (long(&[0x30, 0x82, 9, 1, 2, 1, 0]), "openssl pkey -inform der"),
            (long(&[0x30, 0x82, 9, 1, 0x30, 0x82]), "openssl x509 -inform der"),
        ] {
            let advice = conversion_advice(&bytes, Path::new("site.bin")).unwrap();
            assert!(advice.contains(part), "{advice}");
        }
        for other in [&b""[..], b"0", &[0x30, 0xff], b"\xfcber", &long(&[0x30, 0x84, 1])] {
            assert_eq!(conversion_advice(other, Path::new("site.bin")), None);
        }
    }

    #[test]
    fn certificates_are_listed_with_their_names_and_ends() {
        let now = clock::unix_millis();
        let one = Certificate {
            fingerprint: Digest([0xAB; 32]),
            names: vec!["*.a.example".into(), "a.example".into()],
            begins: now,
            ends: now + 90 * 86_400_000 + 5_000,
            origin: CertificateOrigin::Uploaded,
            next: None,
            error: None,
            note: None,
        };
        let ordered = Certificate {
            origin: CertificateOrigin::Ordered,
            next: Some(now + 60 * 86_400_000 + 5_000),
            error: Some("why".into()),
            ..one.clone()
        };
        let old = Certificate { fingerprint: Digest([0xCD; 32]), ends: now - 1, ..one.clone() };
        expect![[r#"
            FINGERPRINT    NAMES                   ORIGIN     END              NEXT ORDER   LAST ERROR
            abababababab   *.a.example a.example   uploaded   expires in 90d   -            -
            cdcdcdcdcdcd   *.a.example a.example   uploaded   has expired      -            -
            abababababab   *.a.example a.example   ordered    expires in 90d   in 60d       why"#]]
        .assert_eq(&list(&[one, old, ordered]));
    }
}
