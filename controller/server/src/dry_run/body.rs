//! Reads the body of a dry run: a line of JSON, then archives. The JSON has secrets, so it never reaches a disk, and
//! neither does an archive that the caller may not deploy.

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures_util::StreamExt;
use pontoon_api::ErrorCode;
use pontoon_api::builds::source::MAX_IMAGE_PACKED;
use pontoon_api::dry_run::DryRun;
use tokio::time::timeout;

use crate::blobs::{BlobStore, Incoming};
use crate::builds::source::{IDLE_TIMEOUT, aborted};
use crate::rest::error::{ApiError, ApiResult};

pub(super) struct Upload {
    stream: BodyDataStream,
    /// Received, but not read yet.
    buffer: Bytes,
    /// The unread bytes of the current archive.
    left: u64,
}

impl Upload {
    pub(super) fn new(body: Body) -> Self {
        Self { stream: body.into_data_stream(), buffer: Bytes::new(), left: 0 }
    }

    pub(super) async fn changes(&mut self) -> ApiResult<DryRun> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") && self.fill().await? {
            let end = self.buffer.iter().position(|byte| *byte == b'\n').map_or(self.buffer.len(), |at| at + 1);
            line.extend_from_slice(&self.buffer.split_to(end));
            if line.len() as u64 > DryRun::LARGEST {
                let why = format!("the changes have over {} bytes; apply the file in smaller steps", DryRun::LARGEST);
                return Err(ApiError::new(ErrorCode::TooLarge, why));
            }
        }
        let unusable = |error| ApiError::invalid(format!("the request's body cannot be used: {error}"));
        serde_json::from_slice(&line).map_err(unusable)
    }

    /// Skips what is left of the archive before it.
    pub(super) async fn begin_archive(&mut self, bytes: u64) -> ApiResult<()> {
        self.discard().await?;
        self.left = bytes;
        Ok(())
    }

    pub(super) async fn discard(&mut self) -> ApiResult<()> {
        while self.next_part().await?.is_some() {}
        Ok(())
    }

    pub(super) async fn archive(&mut self, store: &BlobStore) -> ApiResult<Incoming> {
        let mut incoming = store.begin(MAX_IMAGE_PACKED).await?;
        while let Some(part) = self.next_part().await? {
            incoming.write(&part).await?;
        }
        Ok(incoming)
    }

    async fn next_part(&mut self) -> ApiResult<Option<Bytes>> {
        if self.left == 0 {
            return Ok(None);
        }
        if !self.fill().await? {
            return Err(aborted("an archive is shorter than announced"));
        }
        let part = self.buffer.split_to(self.left.min(self.buffer.len() as u64) as usize);
        self.left -= part.len() as u64;
        Ok(Some(part))
    }

    /// Returns false at the end of the body.
    async fn fill(&mut self) -> ApiResult<bool> {
        while self.buffer.is_empty() {
            let next = timeout(IDLE_TIMEOUT, self.stream.next()).await.map_err(|_| aborted("no data for 30 s"))?;
            let Some(part) = next else { return Ok(false) };
            self.buffer = part.map_err(|error| aborted(&error.to_string()))?;
        }
        Ok(true)
    }
}
