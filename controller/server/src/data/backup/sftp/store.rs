//! Lets the backup target use an SFTP server as it uses a bucket.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryFutureExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};

use super::files::NewFile;
use super::{Sftp, refused};

fn unversioned() -> PutResult {
    PutResult { e_tag: None, version: None, extensions: Default::default() }
}

#[async_trait]
impl ObjectStore for Sftp {
    async fn put_opts(&self, path: &Path, payload: PutPayload, _: PutOptions) -> Result<PutResult> {
        let file = self.create(path).await?;
        let stored = file.write(0, payload).and_then(|()| file.finish()).await;
        if stored.is_err() {
            // The first error says more.
            let _ = file.discard().await;
        }
        stored.and(Ok(unversioned()))
    }

    async fn put_multipart_opts(&self, path: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        Ok(Box::new(Upload { file: Arc::new(self.create(path).await?), size: 0 }))
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let meta = self.meta(path).await?;
        let range = options.range.map_or(Ok(0..meta.size), |range| range.as_range(meta.size)).map_err(refused)?;
        let (sftp, path, wanted) = (self.clone(), path.clone(), range.clone());
        // Only if somebody polls it, which a request for the size does not.
        let content = stream::once(async move { sftp.read(&path, wanted).await }).boxed();
        Ok(GetResult {
            payload: GetResultPayload::Stream(content),
            meta,
            range,
            attributes: Default::default(),
            extensions: Default::default(),
        })
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let sftp = self.clone();
        let remove = move |path: Path| {
            let sftp = sftp.clone();
            async move { sftp.remove(&path).await.and(Ok(path)) }
        };
        paths.and_then(remove).boxed()
    }

    fn list(&self, folder: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let next = |(sftp, mut folders): (Self, Vec<Path>)| async move {
            let Some(folder) = folders.pop() else { return Ok::<_, object_store::Error>(None) };
            let ListResult { common_prefixes, objects, .. } = sftp.entries(&folder).await?;
            folders.extend(common_prefixes);
            Ok(Some((stream::iter(objects).map(Ok), (sftp, folders))))
        };
        stream::try_unfold((self.clone(), vec![folder.cloned().unwrap_or_default()]), next).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, folder: Option<&Path>) -> Result<ListResult> {
        self.entries(&folder.cloned().unwrap_or_default()).await
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        Err(refused("SFTP cannot copy files"))
    }
}

struct Upload {
    file: Arc<NewFile>,
    size: u64,
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, part: PutPayload) -> UploadPart {
        let (file, offset) = (Arc::clone(&self.file), self.size);
        self.size += part.content_length() as u64;
        Box::pin(async move { file.write(offset, part).await })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        self.file.finish().await.and(Ok(unversioned()))
    }

    async fn abort(&mut self) -> Result<()> {
        self.file.discard().await
    }
}

impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an upload of {} bytes", self.size)
    }
}
