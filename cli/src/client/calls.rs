//! Sends the calls of [`pontoon_api::call`]: one method for each kind of response.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use futures_util::future::{LocalBoxFuture, join_all};
use pontoon_api::media::{Events, Lines};
use pontoon_api::{Call, Changed, Status, call};
use reqwest::Response;
use serde::de::DeserializeOwned;

use super::{ByteStream, Client, ClientError, EventStream, INDEX_HEADER, LineStream, OnSent, Outgoing, Upload, broken};
use crate::pack::Packed;
use crate::progress::{self, Progress};

/// A whole response.
struct Received {
    url: String,
    status: u16,
    body: Bytes,
}

impl Client {
    /// Sends a call whose response is JSON.
    pub async fn send<T: DeserializeOwned>(&self, call: Call<T>) -> Result<T, ClientError> {
        let outgoing = Outgoing::new(call.into_request());
        self.fetch(&outgoing).await?.parse(&outgoing)
    }

    /// Like [`Self::send`], but asks each controller only once.
    pub async fn send_once<T: DeserializeOwned>(&self, call: Call<T>) -> Result<T, ClientError> {
        let outgoing = Outgoing::new(call.into_request());
        self.fetch_within(Duration::ZERO, &outgoing).await?.parse(&outgoing)
    }

    /// The names of the controllers that answer this client.
    pub(crate) async fn reachable_controllers(&self) -> Vec<String> {
        let outgoing = &Outgoing::new(call::show_status().into_request());
        let name = async |url: &String| {
            let body = self.response_of(url, outgoing, true).await.ok()?.bytes().await.ok()?;
            serde_json::from_slice::<Status>(&body).ok().map(|status| status.controller)
        };
        let urls: BTreeSet<_> = self.urls.iter().cloned().chain(self.known_urls()).collect();
        join_all(urls.iter().map(name)).await.into_iter().flatten().collect()
    }

    /// Sends a call with an archive of `size` bytes as its body.
    pub async fn upload<T: DeserializeOwned>(
        &self,
        call: Call<T>,
        archive: &Path,
        size: u64,
        on_sent: OnSent,
    ) -> Result<T, ClientError> {
        let upload = Some(Upload { head: Bytes::new(), paths: vec![archive.to_owned()], size, on_sent });
        let outgoing = Outgoing { upload, ..Outgoing::new(call.into_request()) };
        self.fetch(&outgoing).await?.parse(&outgoing)
    }

    /// Like [`Self::upload`], and shows how far it is.
    pub(crate) async fn upload_shown<T: DeserializeOwned>(
        &self,
        call: Call<T>,
        archive: &Path,
        size: u64,
        progress: &Arc<Progress>,
    ) -> Result<T, ClientError> {
        progress.now(&format!("uploading {}", progress::size(size)));
        let shown = Arc::downgrade(progress);
        let on_sent = Arc::new(move |done| shown.upgrade().into_iter().for_each(|shown| shown.bytes(done, size)));
        self.upload(call, archive, size, on_sent).await
    }

    /// Sends a call whose body is `head`, followed by archives.
    pub(crate) async fn upload_after<T: DeserializeOwned>(
        &self,
        call: Call<T>,
        head: Bytes,
        archives: &[Packed],
    ) -> Result<T, ClientError> {
        let size = head.len() as u64 + archives.iter().map(|archive| archive.size).sum::<u64>();
        let paths = archives.iter().map(|archive| archive.file.path().to_owned()).collect();
        let upload = Some(Upload { head, paths, size, on_sent: std::sync::Arc::new(drop) });
        let outgoing = Outgoing { upload, ..Outgoing::new(call.into_request()) };
        self.fetch(&outgoing).await?.parse(&outgoing)
    }

    pub async fn lines<T: DeserializeOwned>(&self, call: Call<Lines<T>>) -> Result<LineStream<T>, ClientError> {
        self.open(&Outgoing::new(call.into_request())).await.map(LineStream::new)
    }

    pub async fn events(&self, call: Call<Events>) -> Result<EventStream, ClientError> {
        self.open(&Outgoing::new(call.into_request())).await.map(EventStream::new)
    }

    /// If the connection breaks, the last item of the stream is an error.
    pub async fn bytes<T>(&self, call: Call<T>) -> Result<ByteStream, ClientError> {
        let response = self.open(&Outgoing::new(call.into_request())).await?;
        Ok(Box::pin(response.bytes_stream().map_err(|error| broken(&error))))
    }

    /// Returns when the headers have arrived.
    fn open<'a>(&'a self, outgoing: &'a Outgoing) -> LocalBoxFuture<'a, Result<Response, ClientError>> {
        Box::pin(self.until_answered(async |url| self.send_to(url, outgoing, false).await))
    }

    /// Also retries if the connection breaks during the body.
    ///
    /// In a box, so that the retries and reqwest's types are no part of the future of every command.
    fn fetch<'a>(&'a self, outgoing: &'a Outgoing) -> LocalBoxFuture<'a, Result<Received, ClientError>> {
        self.fetch_within(self.retry_window, outgoing)
    }

    fn fetch_within<'a>(
        &'a self,
        retry_window: Duration,
        outgoing: &'a Outgoing,
    ) -> LocalBoxFuture<'a, Result<Received, ClientError>> {
        Box::pin(self.answered_within(retry_window, async |url| {
            let response = self.send_to(url, outgoing, true).await?;
            let status = response.status().as_u16();
            let index = response.headers().get(INDEX_HEADER).and_then(|index| index.to_str().ok()?.parse().ok());
            self.require_index(index.unwrap_or(0));
            let body = response.bytes().await.map_err(|error| broken(&error))?;
            // A proxy may have dropped the header.
            if outgoing.is_change()
                && let Ok(Changed { index, .. }) = serde_json::from_slice(&body)
            {
                self.require_index(index);
            }
            Ok(Received { url: url.to_owned(), status, body })
        }))
    }
}

impl Received {
    fn parse<T: DeserializeOwned>(self, outgoing: &Outgoing) -> Result<T, ClientError> {
        serde_json::from_slice(&self.body).map_err(|_| ClientError::Foreign {
            url: self.url,
            status: self.status,
            what: outgoing.request.to_string(),
            hint: "client and cluster may not have the same version",
        })
    }
}
