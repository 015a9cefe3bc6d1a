//! Downloads catalogues and their templates, anew for each request, so that none is ever outdated.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_api::projects::Template;
use pontoon_core::State;
use pontoon_model::MemoryBytes;
use pontoon_source::templates::{self, Definition, Listed};
use reqwest::Url;

use super::refused;
use crate::builds::download::{DownloadError, Downloads};
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::worker::on_worker;

/// Of each file. Coolify's catalogue has about 1 MB.
const MAX_SIZE: MemoryBytes = MemoryBytes::mib(16);
const TIMEOUT: Duration = Duration::from_secs(30);

/// The URLs by name: those that admins have added, or else the defaults.
pub(super) fn listed(downloads: &Downloads, state: &State) -> BTreeMap<String, String> {
    Some(state.template_sources())
        .filter(|own| !own.is_empty())
        .unwrap_or_else(|| (*downloads.default_catalogues).clone())
}

/// Dokploy's catalogue is usually named by its folder.
pub(super) fn url_of(text: &str) -> ApiResult<Url> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https") && text.len() <= 2048);
    let mut url = url.ok_or_else(|| ApiError::invalid("a catalogue needs an http:// or https:// URL"))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(ApiError::invalid(
            "the URL of a catalogue is shown to everybody who can read, so it cannot have a password",
        ));
    }
    if !url.path().ends_with(".json") {
        url.set_path(&format!("{}/meta.json", url.path().trim_end_matches('/')));
    }
    Ok(url)
}

/// Errors name the source, since its URL may hold a token.
async fn text(downloads: &Downloads, source: &str, url: &Url) -> ApiResult<String> {
    let failed = |error| match error {
        DownloadError::Private { host, address } => refused(format!(
            "{host} is at the private address {address}; allow its network with `source_networks` in the controllers' configuration, or \
             `pontoon dev --source-network`"
        )),
        DownloadError::Refused { host, status } => refused(format!("{host} answered {status}")),
        DownloadError::Page { host } => refused(format!("{host} sent a web page; give the URL of the raw file")),
        other => other.into(),
    };
    let reading = async {
        let (mut download, mut all) = (downloads.open(url.as_str()).await.map_err(failed)?, Vec::new());
        while let Some(bytes) = download.next().await.map_err(failed)? {
            if (all.len() + bytes.len()) as u64 > MAX_SIZE.0 {
                return Err(refused(format!("it is larger than {MAX_SIZE}; is it the right file?")));
            }
            all.extend_from_slice(&bytes);
        }
        pontoon_kit::text::decode(&all).map_err(refused)
    };
    let file = url.path().rsplit('/').next().unwrap_or_default();
    let late = |_| Err(refused(format!("it has not arrived within {} s; try again", TIMEOUT.as_secs())));
    tokio::time::timeout(TIMEOUT, reading)
        .await
        .unwrap_or_else(late)
        .map_err(|error| error.within(&format!("cannot read {file} of the catalogue {source}")))
}

pub(super) async fn read(downloads: &Downloads, source: &str, url: &str) -> ApiResult<Vec<Listed>> {
    let (source, url) = (source.to_owned(), url_of(url)?);
    let text = text(downloads, &source, &url).await?;
    on_worker(move || {
        templates::catalogue(&source, &text)
            .map_err(|why| refused(format!("cannot use the catalogue {source}: {why:#}")))
    })
    .await
}

pub(super) async fn find(
    downloads: &Downloads,
    state: &State,
    source: &str,
    name: &str,
) -> ApiResult<(Template, Definition)> {
    // The projects of a default catalogue can still be updated after an admin has added another.
    let url = state.template_sources().remove(source).or_else(|| downloads.default_catalogues.get(source).cloned());
    let url = url.ok_or_else(|| {
        ApiError::not_found(format!("there is no source {source}; see `pontoon template source list`"))
    })?;
    let listed = read(downloads, source, &url).await?.into_iter().find(|listed| listed.template.name == name);
    let listed = listed.ok_or_else(|| {
        ApiError::not_found(format!("{source} has no template {name}; see `pontoon template search`"))
    })?;
    let definition = match listed.definition.clone() {
        Some(definition) => definition,
        None => {
            let base = url_of(&url)?;
            let [compose, settings] = listed.files().map(|file| base.join(&file).map_err(refused));
            Definition::Dokploy {
                compose: text(downloads, source, &compose?).await?,
                settings: text(downloads, source, &settings?).await?,
            }
        }
    };
    Ok((listed.template, definition))
}
