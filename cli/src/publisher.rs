//! The releases of Pontoon: where they are, who signs them, and what the newest one has. The signature vouches for the file SHA256SUMS,
//! and that for all others.

use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use minisign_verify::{PublicKey, Signature};
use pontoon_api::Upgrade;
pub(crate) use pontoon_kit::release::url;
use pontoon_kit::release::{LONGEST_LIST, entries, setting, version_in};
use pontoon_model::Digest;
use semver::Version;

use crate::client::tls;
use crate::error::Usage;

/// The longest silence of a server.
const SILENCE: Duration = Duration::from_secs(60);
/// Of a whole file; enough for a package at 20 kB/s.
const TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// In bytes; several times a package.
const LONGEST_FILE: usize = 256 * 1024 * 1024;

/// A public key of minisign. The one that the cluster was installed with counts before this client's.
pub(crate) fn key(cluster: Option<&Upgrade>) -> Option<String> {
    let own = setting("PONTOON_RELEASE_KEY", option_env!("PONTOON_RELEASE_KEY"));
    cluster.and_then(|cluster| cluster.release_key.clone()).or(own)
}

/// Of the connected machines, without their commits; `None` for one that does not tell.
pub(crate) fn running_versions(cluster: &Upgrade) -> Vec<Option<Version>> {
    let connected = cluster.running.iter().filter(|one| one.connected);
    connected.map(|one| one.version.as_ref()?.split('+').next()?.parse().ok()).collect()
}

/// A release with a good signature.
pub(crate) struct Signed {
    pub(crate) version: Version,
    server: Server,
    /// The content of SHA256SUMS.
    sums: String,
}

impl Signed {
    pub(crate) async fn open(url: &str, cluster: &Upgrade) -> anyhow::Result<Self> {
        let no_key =
            "no key is known to check the release with: set PONTOON_RELEASE_KEY to its publisher's minisign key";
        let key = key(Some(cluster)).ok_or(Usage(no_key.into()))?;
        let server = Server::new(url)?;
        let sums = server.get("SHA256SUMS", LONGEST_LIST).await?;
        let signature = server.get("SHA256SUMS.minisig", LONGEST_LIST).await?;
        let public = PublicKey::from_base64(&key).map_err(|_| anyhow!("{key} is not a public key of minisign"))?;
        let signature = Signature::decode(&String::from_utf8_lossy(&signature));
        ensure!(
            signature.and_then(|signature| public.verify(&sums, &signature, false)).is_ok(),
            "{url}/SHA256SUMS is not signed with the key {key}: it was changed, or somebody else has published it. Nothing was changed"
        );
        let sums = String::from_utf8(sums)?;
        let version = version_in(&sums).with_context(|| format!("{url}/SHA256SUMS lists no package of Pontoon"))?;
        Ok(Self { version, server, sums })
    }

    pub(crate) async fn file(&self, name: &str) -> anyhow::Result<Vec<u8>> {
        let listed = entries(&self.sums).find(|(_, listed)| *listed == name);
        let (expected, _) = listed.with_context(|| format!("the release has no {name}"))?;
        let bytes = self.server.get(name, LONGEST_FILE).await?;
        let (url, actual) = (&self.server.url, Digest::of(&bytes).to_string());
        ensure!(
            actual == expected,
            "{url}/{name} has the SHA-256 {actual} instead of {expected}: it is damaged or was changed"
        );
        Ok(bytes)
    }
}

struct Server {
    url: String,
    http: reqwest::Client,
}

impl Server {
    fn new(url: &str) -> anyhow::Result<Self> {
        let http = pontoon_kit::tls::http_client().tls_backend_preconfigured(tls::of_system()?);
        let http = http.connect_timeout(SILENCE).read_timeout(SILENCE).timeout(TIMEOUT).build()?;
        Ok(Self { url: url.trim_end_matches('/').to_owned(), http })
    }

    async fn get(&self, name: &str, longest: usize) -> anyhow::Result<Vec<u8>> {
        let (url, mut bytes) = (format!("{}/{name}", self.url), Vec::new());
        let failed = |error: reqwest::Error| anyhow!(error.without_url()).context(format!("cannot download {url}"));
        let mut response =
            self.http.get(&url).send().await.and_then(reqwest::Response::error_for_status).map_err(failed)?;
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            bytes.extend_from_slice(&chunk);
            ensure!(bytes.len() <= longest, "{url} is longer than {longest} bytes, so it is not of a release");
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_that_of_the_package() {
        let sums = "a  LICENSE\nb  pontoon-1.10.0-linux-amd64.tar.gz\nc  pontoon_1.10.0-1_amd64.deb\n";
        assert_eq!((version_in(sums), version_in("a  LICENSE\n")), (Some(Version::new(1, 10, 0)), None));
    }
}
