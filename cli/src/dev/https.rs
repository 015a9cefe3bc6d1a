//! HTTPS of `pontoon dev`: one certificate for the host names of all apps, replaced when they change. Its authority is
//! created on this machine, and can safely be trusted by a browser, as it is valid only for names below `localhost`.
//!
//! A certificate for `*.localhost` would not work: clients refuse a wildcard directly below a top-level domain.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use anyhow::Context as _;
use pontoon_api::call;
use pontoon_api::traffic::edge::PutCertificate;
use pontoon_kit::file;
use pontoon_model::Digest;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, NameConstraints,
};

use super::provision::BASE_DOMAIN;
use crate::client::Client;

/// Interval of checks for new apps: short, as a new app is usually opened within seconds.
const POLL: Duration = Duration::from_secs(1);
/// The longest that all clients accept. A new certificate is issued at each start.
const LIFE: Duration = Duration::from_secs(397 * 86_400);
const AUTHORITY_LIFE: Duration = Duration::from_secs(10 * 365 * 86_400);
/// Clocks of containers and virtual machines may be slow.
const BACKDATED: Duration = Duration::from_secs(86_400);

pub(super) struct Https {
    issuer: Issuer<'static, KeyPair>,
    /// File with the authority's certificate, to be trusted by a browser.
    pub(super) certificate: PathBuf,
    /// File with the fingerprint of the current certificate, so that it can be removed when it is replaced.
    current: PathBuf,
    pub(super) addresses: [SocketAddr; 2],
}

impl Https {
    /// Loads the authority from `data_dir`, or creates one.
    pub(super) fn open(data_dir: &Path, addresses: [SocketAddr; 2]) -> anyhow::Result<Self> {
        let folder = data_dir.join("https");
        fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let (certificate, key, current) = (folder.join("ca.pem"), folder.join("ca-key.pem"), folder.join("shown"));
        if !key.exists() {
            let (pem, new_key) = make_authority().context("cannot create a CA for HTTPS")?;
            // Write the key last: if it is missing, the authority is created again.
            write(&certificate, pem.as_bytes(), 0o644)?;
            write(&key, new_key.serialize_pem().as_bytes(), 0o600)?;
        }
        let read = |path: &Path| fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()));
        let unusable = || format!("{} is damaged: delete it, and a new one is created", folder.display());
        let key = KeyPair::from_pem(&read(&key)?).with_context(unusable)?;
        let issuer = Issuer::from_ca_cert_pem(&read(&certificate)?, key).with_context(unusable)?;
        Ok(Self { issuer, certificate, current, addresses })
    }

    /// Keeps the balancers' certificate up to date with the host names of all apps.
    pub(super) async fn maintain(&self, client: &Client) -> Infallible {
        let mut names = BTreeSet::new();
        loop {
            match self.update(client, &names).await {
                Ok(now) => names = now,
                // Temporary, e.g. while the cluster has no leader.
                Err(error) => tracing::debug!("no certificate for HTTPS yet: {error:#}"),
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Replaces the certificate if the apps' host names are no longer `names`. Returns the current ones.
    async fn update(&self, client: &Client, names: &BTreeSet<String>) -> anyhow::Result<BTreeSet<String>> {
        let below = format!(".{BASE_DOMAIN}");
        let all = client.send(call::list_apps()).await?.into_iter().flat_map(|app| app.domains);
        // With the name that `pontoon dashboard on` takes.
        let wanted: BTreeSet<String> =
            all.filter(|name| name.ends_with(&below)).chain([format!("pontoon{below}")]).collect();
        if wanted == *names {
            return Ok(wanted);
        }
        let made = client.send(call::put_certificate(&self.issue(&wanted)?)).await?;
        let before = file::read_if_there(&self.current)?.and_then(|text| String::from_utf8(text).ok());
        write(&self.current, made.fingerprint.to_string().as_bytes(), 0o600)?;
        if let Some(before) = before.and_then(|text| text.parse::<Digest>().ok())
            && let Err(error) = client.send(call::remove_certificate(&before)).await
        {
            tracing::debug!(%error, "cannot remove the previous certificate for HTTPS");
        }
        Ok(wanted)
    }

    fn issue(&self, names: &BTreeSet<String>) -> anyhow::Result<PutCertificate> {
        let mut params = CertificateParams::new(names.iter().cloned().collect::<Vec<_>>())?;
        params.distinguished_name.push(DnType::CommonName, "apps of pontoon dev");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        // Strict verifiers such as Python's require it.
        params.use_authority_key_identifier_extension = true;
        set_validity(&mut params, LIFE);
        let key = KeyPair::generate()?;
        let own = params.signed_by(&key, &self.issuer)?.pem();
        let authority = fs::read_to_string(&self.certificate)?;
        Ok(PutCertificate { chain: own + &authority, key: key.serialize_pem() })
    }
}

fn make_authority() -> Result<(String, KeyPair), rcgen::Error> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "Pontoon dev on this machine");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let permitted_subtrees = vec![GeneralSubtree::DnsName(BASE_DOMAIN.into())];
    params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    set_validity(&mut params, AUTHORITY_LIFE);
    Ok((params.self_signed(&key)?.pem(), key))
}

fn set_validity(params: &mut CertificateParams, life: Duration) {
    let now = SystemTime::now();
    params.not_before = (now - BACKDATED).into();
    params.not_after = (now + life).into();
}

fn write(path: &Path, bytes: &[u8], mode: u32) -> anyhow::Result<()> {
    let written: io::Result<()> = file::replace(path, bytes, mode);
    written.with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::client::WebPkiServerVerifier;
    use rustls::client::danger::ServerCertVerifier as _;
    use rustls_pki_types::pem::PemObject as _;
    use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

    use super::*;

    #[test]
    fn the_authority_is_valid_only_for_the_host_names_of_apps() {
        let folder = tempfile::tempdir().unwrap();
        let addresses = ["127.0.0.1:1".parse().unwrap(); 2];
        let first = Https::open(folder.path(), addresses).unwrap();
        let trusted = fs::read(&first.certificate).unwrap();
        // The next start has the same authority.
        let https = Https::open(folder.path(), addresses).unwrap();
        assert_eq!(fs::read(&https.certificate).unwrap(), trusted);
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(&trusted).unwrap()).unwrap();
        let provider = pontoon_kit::tls::provider();
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
        let accepts = |names: &[&str], host: &str| {
            let made = https.issue(&names.iter().map(|name| (*name).to_owned()).collect()).unwrap();
            let chain: Vec<_> =
                CertificateDer::pem_slice_iter(made.chain.as_bytes()).collect::<Result<_, _>>().unwrap();
            let host = ServerName::try_from(host.to_owned()).unwrap();
            verifier.verify_server_cert(&chain[0], &chain[1..], &host, &[], UnixTime::now()).is_ok()
        };
        let apps = ["shop.localhost", "blog.localhost"];
        assert!(accepts(&apps, "shop.localhost") && accepts(&apps, "blog.localhost"));
        assert!(!accepts(&apps, "other.localhost"));
        assert!(!accepts(&["bank.example"], "bank.example"), "it is not valid for other domains");
    }
}
