//! Packs a commit with what it only refers to: its submodules, and its files in Git LFS.

use std::time::Duration;

use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderMap, HeaderName};
use pontoon_api::ErrorCode;
use pontoon_api::builds::source::{DOWNLOAD_TIMEOUT, MAX_PACKED};
use pontoon_model::git::GitSource;
use pontoon_model::{Digest, MemoryBytes};
use pontoon_source::commit::{LARGE_FILES, Missing, Object, PackedCommit, Wanted};
use pontoon_source::packed::Packed;
use ring::digest::{Context, SHA256};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

use super::address::Address;
use super::checkout::{Checkout, Credentials, disk};
use crate::builds::git::basic_login;
use crate::causes::with_causes;
use crate::rest::error::{ApiError, ApiResult};

/// Each round finds the submodules of the submodules before.
const MOST_ROUNDS: usize = 6;
/// Of large files in one request, as the client of Git LFS asks.
const BATCH: usize = 100;
const BATCH_TIMEOUT: Duration = Duration::from_secs(60);
/// In bytes, of the answer to that.
const MAX_ANSWER: usize = 4 << 20;
const LFS: &str = "application/vnd.git-lfs+json";

impl Checkout {
    /// The commit must have been fetched. Other repositories get our credentials only if it is `trusted`.
    pub(super) async fn pack(&self, commit: &str, source: &GitSource, trusted: bool) -> ApiResult<Packed> {
        let wanted = Wanted {
            commit: commit.to_owned(),
            folder: source.dir.clone(),
            manifest: source.manifest.clone(),
            with_ignored: false,
        };
        self.pack_wanted(wanted, trusted).await
    }

    pub(super) async fn pack_wanted(&self, wanted: Wanted, trusted: bool) -> ApiResult<Packed> {
        let packing = async {
            for _ in 0..MOST_ROUNDS {
                let wanted = wanted.clone();
                let PackedCommit { packed, missing } =
                    self.inspect(move |repository, folder| repository.pack(&wanted, folder)).await?;
                if missing.is_empty() {
                    return Ok(packed);
                }
                self.fetch_missing(&missing, trusted).await?;
            }
            Err(refused("its submodules are nested too deeply"))
        };
        let late =
            || refused(&format!("its submodules and large files took more than {} s", DOWNLOAD_TIMEOUT.as_secs()));
        tokio::time::timeout(DOWNLOAD_TIMEOUT, packing).await.map_err(|_| late())?
    }

    async fn fetch_missing(&self, missing: &[Missing], trusted: bool) -> ApiResult<()> {
        let size: u64 = missing.iter().filter_map(large_file).map(|(_, size)| size).sum();
        if size > MAX_PACKED.0 {
            let size = MemoryBytes(size);
            return Err(refused(&format!(
                "its files in Git LFS have {size}, and the limit is {MAX_PACKED}; add some to .pontoonignore"
            )));
        }
        let of_one_server =
            |one: &Missing, next: &Missing| one.urls == next.urls && large_file(one).and(large_file(next)).is_some();
        for batch in missing.chunk_by(of_one_server).flat_map(|same| same.chunks(BATCH)) {
            let Missing { path, urls, object } = &batch[0];
            let fetching = async {
                let address = urls.iter().try_fold(self.address.clone(), |above, url| above.of_submodule(url))?;
                let mut credentials = Credentials::default();
                if (trusted || urls.is_empty()) && self.address.shares_server(&address) {
                    credentials.clone_from(&self.credentials);
                }
                match object {
                    Object::Commit(id) if address.is_ssh() && credentials.deploy_key.is_none() => {
                        self.fetch_from((&address.over_https()?, &credentials), &[(id, "refs/fetched/submodule")], 1)
                            .await
                    }
                    Object::Commit(id) => {
                        self.fetch_from((&address, &credentials), &[(id, "refs/fetched/submodule")], 1).await
                    }
                    Object::LargeFile { .. } => self.fetch_large(&address.over_https()?, &credentials, batch).await,
                }
            };
            let what = if large_file(&batch[0]).is_some() { "the file in Git LFS" } else { "the submodule" };
            fetching.await.map_err(|error| {
                let why = error.into_detail().message;
                refused(&format!(
                    "cannot fetch {what} {}: {why}. If the app does not need it, add it to .pontoonignore",
                    path.display()
                ))
            })?;
            if self.sync.repositories.is_too_large(self.folder.path()).await? {
                return Err(refused(
                    "the repository and its submodules take too much room; add some to .pontoonignore",
                ));
            }
        }
        Ok(())
    }

    /// By the batch API of Git LFS. Its own client would also go to addresses that controllers must not ask.
    async fn fetch_large(&self, address: &Address, credentials: &Credentials, batch: &[Missing]) -> ApiResult<()> {
        let url = format!("{}.git/info/lfs/objects/batch", address.text.trim_end_matches(".git"));
        let files = Vec::from_iter(batch.iter().filter_map(large_file));
        let objects = Vec::from_iter(files.iter().map(|(digest, size)| json!({ "oid": digest, "size": size })));
        let body = json!({ "operation": "download", "transfers": ["basic"], "objects": objects }).to_string();
        let mut request =
            self.sync.downloads.api_client(&url)?.post(&url).header(ACCEPT, LFS).header(CONTENT_TYPE, LFS);
        if let Some(token) = &credentials.token {
            request = request.header("authorization", basic_login(token));
        }
        let failed = |error: reqwest::Error| refused(&with_causes(&error));
        let (mut response, mut bytes) =
            (request.body(body).timeout(BATCH_TIMEOUT).send().await.map_err(failed)?, Vec::new());
        if !response.status().is_success() {
            return Err(refused(&format!(
                "{url} answers {}; a private repository needs --token-stdin for this",
                response.status()
            )));
        }
        while let Some(part) = response.chunk().await.map_err(failed)?.filter(|_| bytes.len() < MAX_ANSWER) {
            bytes.extend_from_slice(&part);
        }
        let answer: Value = serde_json::from_slice(&bytes).map_err(|_| {
            refused(&format!("{url} does not answer as Git LFS does; check that the server has it turned on"))
        })?;
        for (missing, (digest, size)) in batch.iter().zip(files) {
            let object =
                answer["objects"].as_array().into_iter().flatten().find(|object| object["oid"] == digest.to_string());
            let action = object.map_or(&Value::Null, |object| &object["actions"]["download"]);
            let lost =
                || refused(&format!("the server does not have {}; run `git lfs push --all`", missing.path.display()));
            self.download(action["href"].as_str().ok_or_else(lost)?, &action["header"], digest, size).await?;
        }
        Ok(())
    }

    async fn download(&self, url: &str, given: &Value, digest: Digest, size: u64) -> ApiResult<()> {
        let mut headers = HeaderMap::new();
        for (name, value) in given.as_object().into_iter().flatten() {
            if let (Ok(name), Some(Ok(value))) = (name.parse::<HeaderName>(), value.as_str().map(str::parse)) {
                headers.insert(name, value);
            }
        }
        let (mut download, folder) =
            (self.sync.downloads.open_any(url, headers).await?, self.folder.path().join(LARGE_FILES));
        tokio::fs::create_dir_all(&folder).await.map_err(disk)?;
        let mut file = tokio::fs::File::create(folder.join("incoming")).await.map_err(disk)?;
        let (mut hash, mut length) = (Context::new(&SHA256), 0);
        while let Some(part) = download.next().await?.filter(|_| length <= size) {
            length += part.len() as u64;
            hash.update(&part);
            file.write_all(&part).await.map_err(disk)?;
        }
        if length != size || hash.finish().as_ref() != digest.0 {
            return Err(refused("the server has sent other content than the commit names"));
        }
        file.flush().await.map_err(disk)?;
        tokio::fs::rename(folder.join("incoming"), folder.join(digest.to_string())).await.map_err(disk)
    }
}

fn large_file(missing: &Missing) -> Option<(Digest, u64)> {
    if let Object::LargeFile { digest, size } = missing.object { Some((digest, size)) } else { None }
}

fn refused(why: &str) -> ApiError {
    ApiError::new(ErrorCode::BadSource, why)
}
