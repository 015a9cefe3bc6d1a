//! Packs a commit with what it only refers to: its submodules, and its files in Git LFS.

use http::HeaderMap;
use pontoon_api::ErrorCode;
use pontoon_api::builds::source::{DOWNLOAD_TIMEOUT, MAX_PACKED};
use pontoon_model::git::GitSource;
use pontoon_model::{Digest, MemoryBytes};
use pontoon_source::commit::{LARGE_FILES, Missing, Object, PackedCommit, Wanted};
use pontoon_source::packed::Packed;
use ring::digest::{Context, SHA256};
use tokio::io::AsyncWriteExt;

use super::address::Address;
use super::checkout::{Checkout, Credentials, disk};
use super::lfs;
use crate::builds::git::basic_login;
use crate::rest::error::{ApiError, ApiResult};

/// Each round finds the submodules of the submodules before.
const MOST_ROUNDS: usize = 6;
/// Of large files in one request, as the client of Git LFS asks.
const BATCH: usize = 100;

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
                let error = error.within(&format!("cannot fetch {what} {}", path.display()));
                if error.is_transient() {
                    return error;
                }
                let why = error.into_detail().message;
                refused(&format!("{why}. If the app does not need it, add it to .pontoonignore"))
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
        let mut request = self.sync.downloads.api_client(&url)?.post(&url);
        if let Some(token) = &credentials.token {
            request = request.header("authorization", basic_login(token));
        }
        let answer = lfs::Batch::ask(request, &files).await?;
        for (missing, (digest, size)) in batch.iter().zip(files) {
            let (url, headers) = answer.download_of(digest, &missing.path)?;
            self.download(url, headers, digest, size).await?;
        }
        Ok(())
    }

    async fn download(&self, url: &str, headers: HeaderMap, digest: Digest, size: u64) -> ApiResult<()> {
        let mut download = self.sync.downloads.open_any(url, headers).await.map_err(lfs::download_error)?;
        let folder = self.folder.path().join(LARGE_FILES);
        tokio::fs::create_dir_all(&folder).await.map_err(disk)?;
        let mut file = tokio::fs::File::create(folder.join("incoming")).await.map_err(disk)?;
        let (mut hash, mut length) = (Context::new(&SHA256), 0);
        while let Some(part) = download.next().await.map_err(lfs::download_error)?.filter(|_| length <= size) {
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
