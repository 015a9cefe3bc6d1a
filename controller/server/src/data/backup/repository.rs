//! Keeps the files of a snapshot repository in the backup target. They are already encrypted.

use std::io;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::{Error, ObjectStoreExt as _, PutPayload};
use pontoon_proto::volumes::{FileKind, RepositoryFile, RepositoryMessage, StoreRequest, listing};

use super::{Target, TargetError};

/// Files that are deleted at the same time.
const DELETIONS: usize = 8;

impl Target {
    /// Answers a request for the repository in `folder`.
    pub(crate) async fn answer(
        &self,
        folder: &str,
        request: StoreRequest,
        body: Vec<Bytes>,
    ) -> io::Result<(RepositoryMessage, Vec<Bytes>)> {
        let name = |file: RepositoryFile| format!("{folder}/{file}");
        let read = async |file| self.store.get(&self.path(&name(file))).await?.bytes().await;
        let verify =
            async |file: RepositoryFile| read(file).await.map(|content| file.matches(&[content]).then(Bytes::new));
        let answer = match request {
            StoreRequest::List(FileKind::Config) => {
                match self.store.head(&self.path(&name(RepositoryFile::CONFIG))).await {
                    Err(Error::NotFound { .. }) => Ok(Some(Bytes::new())),
                    found => found.map(|found| Some(listing([(RepositoryFile::CONFIG.id, found.size)]))),
                }
            }
            StoreRequest::List(kind) => {
                let found = self.store.list(Some(&self.path(&format!("{folder}/{}", kind.name()))));
                let files = found.map_ok(|found| Some((found.location.filename()?.parse().ok()?, found.size)));
                files.try_collect::<Vec<_>>().await.map(|files| Some(listing(files.into_iter().flatten())))
            }
            StoreRequest::Read(file, None) => read(file).await.map(Some),
            StoreRequest::Read(file, Some((offset, length))) => {
                self.store.get_range(&self.path(&name(file)), offset..offset.saturating_add(length)).await.map(Some)
            }
            StoreRequest::Write(file) => {
                let stored = self.store.put(&self.path(&name(file)), PutPayload::from_iter(body)).await;
                stored.map_err(|error| io::Error::other(self.explain(&error)))?;
                self.sync(&name(file)).await?;
                match verify(file).await {
                    Ok(None) | Err(Error::NotFound { .. }) => {
                        return Err(io::Error::other("the backup target returns other data than was stored there"));
                    }
                    verified => verified,
                }
            }
            StoreRequest::Remove(file) => {
                Ok(Some(self.remove(&name(file)).await.map(|()| Bytes::new()).map_err(io::Error::other)?))
            }
            StoreRequest::Verify(file) => verify(file).await,
        };
        match answer {
            Ok(Some(body)) => Ok((RepositoryMessage::Done, vec![body])),
            Ok(None) => Ok((RepositoryMessage::Corrupt, Vec::new())),
            Err(Error::NotFound { .. }) if request.file().is_some() => Ok((RepositoryMessage::Missing, Vec::new())),
            Err(error) => Err(io::Error::other(self.explain(&error))),
        }
    }

    /// The paths of all files below a folder, relative to the target.
    pub(crate) async fn paths_below(&self, folder: &str) -> Result<Vec<String>, TargetError> {
        let prefix = self.path(folder);
        let relative = |found: object_store::ObjectMeta| {
            let parts = found.location.prefix_match(&prefix).into_iter().flatten();
            parts.fold(folder.to_owned(), |path, part| format!("{path}/{}", part.as_ref()))
        };
        self.store.list(Some(&prefix)).map_ok(relative).try_collect().await.map_err(|error| self.explain(&error))
    }

    pub(crate) async fn remove_folder(&self, folder: &str) -> Result<(), TargetError> {
        let found =
            self.store.list(Some(&self.path(folder))).map_ok(|found| found.location).try_collect::<Vec<_>>().await;
        let paths = futures_util::stream::iter(found.map_err(|error| self.explain(&error))?).map(Ok);
        paths.try_for_each_concurrent(DELETIONS, |path| async move { self.delete(&path).await.map(drop) }).await
    }
}
