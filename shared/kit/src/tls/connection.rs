//! TLS connections that know the machine at the other end, and end when its key is revoked.

use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::SystemTime;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

use super::credentials::{ConnectionGuard, Credentials};
use crate::pki::{KeyId, Peer, PkiError, Validity, peer_of};
use rustls::AlertDescription;
use rustls_pki_types::CertificateDer;

/// The machine at the other end of a connection.
#[derive(Debug, Clone)]
pub struct Caller {
    info: Option<Arc<CertificateInfo>>,
    address: Option<IpAddr>,
}

#[derive(Debug)]
struct CertificateInfo {
    peer: Peer,
    key: KeyId,
    ends: SystemTime,
}

impl Caller {
    /// Its role and id; `None` if it has no certificate.
    pub fn peer(&self) -> Option<&Peer> {
        self.info.as_deref().map(|info| &info.peer)
    }

    pub fn key(&self) -> Option<KeyId> {
        self.info.as_deref().map(|info| info.key)
    }

    /// When its certificate expires.
    pub fn certificate_ends(&self) -> Option<SystemTime> {
        self.info.as_deref().map(|info| info.ends)
    }

    /// Its source address. Only set for incoming connections.
    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    pub(crate) fn at(self, address: Option<IpAddr>) -> Self {
        Self { address, ..self }
    }

    pub(crate) fn of(certificates: Option<&[CertificateDer<'_>]>) -> Result<Self, PkiError> {
        let own = certificates.and_then(<[_]>::first);
        let info =
            |own| Ok(CertificateInfo { peer: peer_of(own)?, key: KeyId::of(own)?, ends: Validity::of(own)?.ends });
        let info = own.map(info).transpose()?;
        Ok(Self { info: info.map(Arc::new), address: None })
    }
}

/// A TLS connection. Reading from it fails as soon as the peer's key is revoked.
pub struct Secured<S> {
    stream: S,
    caller: Caller,
    registration: Option<Registration>,
    /// For a connection over a detour: completes when it is no longer needed.
    obsolete: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
}

struct Registration {
    guard: ConnectionGuard,
    cut: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl<S> Secured<S> {
    pub(crate) fn new(stream: S, caller: Caller, credentials: Option<&Credentials>) -> Self {
        let registration = caller.key().zip(credentials).map(|(key, credentials)| {
            let guard = credentials.register(key);
            Registration { cut: Box::pin(guard.cut.clone().cancelled_owned()), guard }
        });
        Self { stream, caller, registration, obsolete: None }
    }

    /// Makes reading fail once `token` is cancelled.
    pub(super) fn until(self, token: CancellationToken) -> Self {
        Self { obsolete: Some(Box::pin(token.cancelled_owned())), ..self }
    }

    /// The machine at the other end.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    pub fn get_ref(&self) -> &S {
        &self.stream
    }

    /// Converts the type of the stream.
    pub(crate) fn map<T>(self, convert: impl FnOnce(S) -> T) -> Secured<T> {
        let Self { stream, caller, registration, obsolete } = self;
        Secured { stream: convert(stream), caller, registration, obsolete }
    }
}

/// The TLS alert with which the peer closed the connection, if there was one.
fn alert(error: &io::Error) -> Option<AlertDescription> {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::AlertReceived(alert)) => Some(*alert),
        _ => None,
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Secured<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Some(registration) = &mut self.registration
            && registration.cut.as_mut().poll(cx).is_ready()
        {
            let why = "the peer's certificate was revoked";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, why)));
        }
        if self.obsolete.as_mut().is_some_and(|obsolete| obsolete.as_mut().poll(cx).is_ready()) {
            let why = "the relayed connection was closed, because the direct way works again";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, why)));
        }
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        if let Poll::Ready(Err(error)) = &read {
            self.report(error);
        }
        read
    }
}

impl<S> Secured<S> {
    /// Reports to the credentials if `error` means that the peer refused this machine's certificate.
    fn report(&self, error: &io::Error) {
        let Some((registration, alert)) = self.registration.as_ref().zip(alert(error)) else { return };
        if alert == AlertDescription::CertificateRevoked {
            registration.guard.report_revoked();
        }
        registration.guard.report_refusal();
    }
}

impl<S: AsyncRead + Unpin> Secured<S> {
    /// Looks for an unread alert after a failed write, since the caller will not read any more.
    fn read_alert(&mut self, cx: &mut Context<'_>) {
        let mut unread = [0; 1024];
        if let Poll::Ready(Err(error)) = Pin::new(&mut self.stream).poll_read(cx, &mut ReadBuf::new(&mut unread)) {
            self.report(&error);
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Secured<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        if let Poll::Ready(Err(_)) = written {
            self.read_alert(cx);
        }
        written
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        if let Poll::Ready(Err(_)) = written {
            self.read_alert(cx);
        }
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        if let Poll::Ready(Err(_)) = flushed {
            self.read_alert(cx);
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S> Connected for Secured<S> {
    type ConnectInfo = Caller;

    fn connect_info(&self) -> Caller {
        self.caller.clone()
    }
}
