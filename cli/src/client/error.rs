//! Errors of REST calls.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use pontoon_api::{ErrorBody, ErrorCode};
use pontoon_kit::tls::TlsFailure;

use super::{GRPC_PORT, REST_PORT};

/// Why a call failed. The messages are for the user of the command line.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error("{url:?} is not the URL of a controller; write for example http://127.0.0.1:7700")]
    Address { url: String },
    /// A URL with https, without a trusted authority.
    #[error(
        "https needs the certificate of the cluster's authority: log in with `pontoon login URL --fingerprint SHA256` (the \
         fingerprint is shown by `pontoon controller fingerprint` on a controller's machine, and by `pontoon ca show` where \
         somebody is logged in), or name its file with --ca FILE or PONTOON_CA"
    )]
    NoAuthority,
    #[error(
        "this computer does not trust {url}: {why}. For a controller, log in with `pontoon login URL --fingerprint SHA256`; for a \
         private authority, name its file with --ca FILE or PONTOON_CA"
    )]
    Untrusted { url: String, why: String },
    #[error("cannot use the certificate of the cluster's authority: {why}")]
    Authority { why: String },
    #[error("cannot set up the HTTP client")]
    Setup { source: reqwest::Error },
    /// The server's chain has no certificate with the given fingerprint.
    #[error(
        "none of the certificates of {url} has the SHA-256 fingerprint {fingerprint}: it belongs to another cluster, or the \
         cluster's authority was rotated since (`pontoon ca rotate`); `pontoon ca show`, where somebody is logged in, shows the \
         current fingerprint"
    )]
    Fingerprint { url: String, fingerprint: String },
    #[error("{}", explain_tls(url, failure))]
    Tls { url: String, failure: TlsFailure },
    #[error("{}", explain_not_http(url))]
    NotHttp { url: String },
    /// No controller answers.
    #[error("no controller answers at {urls} ({reason}): {}", likely_causes(urls, reason))]
    Unreachable {
        /// All that were tried.
        urls: String,
        /// Why the last one failed.
        reason: String,
    },
    /// A controller answers, but cannot serve the call at the moment, even after several tries.
    #[error("{message}")]
    Unavailable {
        /// From the controller.
        message: String,
    },
    /// A controller has refused the call.
    #[error("{message}")]
    Refused {
        code: ErrorCode,
        /// From the controller.
        message: String,
    },
    /// A one-off cannot start until the app's files have moved into volumes.
    #[error("{message}")]
    Adopting {
        /// Those that the call has found outside volumes.
        paths: Vec<String>,
        /// From the controller.
        message: String,
    },
    /// The response is not from a Pontoon controller.
    #[error("{url} answered {status} to {what}, which is not a response of a Pontoon controller: {hint}")]
    Foreign { url: String, status: u16, what: String, hint: &'static str },
    /// The connection broke during a streamed response.
    #[error("the connection to the controller broke: {reason}")]
    Broken { reason: String },
    /// The packed source cannot be read.
    #[error("cannot read the packed source {}", path.display())]
    Archive { path: PathBuf, source: io::Error },
}

/// What the failure of a connection usually means. `reason` is in the words of the operating system.
fn likely_causes(urls: &str, reason: &str) -> &'static str {
    let is_local = |url: &str| {
        let url = reqwest::Url::parse(url).ok().filter(|url| url.scheme() == "http");
        url.is_some_and(|url| url.host_str().is_some_and(|host| host == "localhost" || host.starts_with("127.")))
    };
    let reason = reason.to_lowercase();
    if cfg!(feature = "server") && urls.split(", ").all(is_local) {
        "is the cluster running? `pontoon dev` starts one here"
    } else if reason.contains("refused") {
        "is the cluster running? The machine answers, but nothing listens on that port: check the port, and `systemctl status \
         pontoon-controller` there"
    } else if reason.contains("lookup") || reason.contains("dns") {
        "the name has no address: check its spelling, its DNS record, and the network of this computer"
    } else {
        "is the cluster running? Its machines may be off or have new addresses, a firewall or security group may block the port, or \
         this computer may be outside their network or VPN"
    }
}

/// The usual reason is that the URL has the gRPC port instead of the REST port.
fn explain_not_http(url: &str) -> String {
    let ports = format!("by default the REST API has port {REST_PORT}, and gRPC has {GRPC_PORT}");
    match url.starts_with("https://") {
        true => format!(
            "{url} is not a REST API; it may be the gRPC port of a controller, which is for machines ({ports}). `pontoon controller list` \
             shows both ports"
        ),
        false => format!(
            "{url} does not speak plain HTTP. If the controller has `rest_tls`, its URL begins with https://. If this is its gRPC port, \
             use the REST port ({ports}). Otherwise another program listens there"
        ),
    }
}

/// Why a TLS handshake failed, and what to do next.
fn explain_tls(url: &str, failure: &TlsFailure) -> String {
    let clock = "check the clock of this machine. If it is right, check the controller's clock and log: it should have renewed its \
                 certificate automatically";
    match failure {
        TlsFailure::UnknownAuthority | TlsFailure::NotTheAuthority { .. } => format!(
            "the certificate of {url} is not signed by an authority known here. Either another cluster answers there, or the cluster's \
             authority was rotated (`pontoon ca rotate`) more than five times since the last command. \
             If the address is right, ask an admin for the fingerprint in `pontoon ca show`, and log in \
             again with `pontoon login {url} --fingerprint SHA256`"
        ),
        TlsFailure::Ended => format!("the certificate of {url} has expired, by this machine's clock: {clock}"),
        TlsFailure::NotYet => format!("the certificate of {url} is not valid yet, by this machine's clock: {clock}"),
        TlsFailure::Revoked => format!("the certificate of {url} was revoked: use another controller"),
        TlsFailure::OtherName(names) if names.is_empty() => {
            format!("the certificate of {url} is for another name: use that name in the URL")
        }
        TlsFailure::OtherName(names) => {
            format!("the certificate of {url} is for {} only: use one of these in the URL", names.join(", "))
        }
        TlsFailure::NotTls => format!(
            "{url} does not speak TLS. If the controller has no `rest_tls`, its URL begins with http://. Otherwise another program \
             listens there"
        ),
        TlsFailure::Refused(alert) => format!(
            "{url} has refused the TLS handshake{}: see the log of that controller",
            alert.as_str().map_or_else(String::new, |word| format!(" ({word})"))
        ),
        TlsFailure::Other(why) => format!("cannot make a TLS connection to {url}: {why}"),
    }
}

impl ClientError {
    /// The error code of the controller, if it has answered.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            Self::Unavailable { .. } => Some(ErrorCode::Unavailable),
            Self::Adopting { .. } => Some(ErrorCode::Conflict),
            _ => None,
        }
    }

    pub fn is_not_found(&self) -> bool {
        self.code() == Some(ErrorCode::NotFound)
    }

    /// Whether the command line or the environment is wrong, which is known without asking a controller.
    pub fn is_wrong_usage(&self) -> bool {
        matches!(self, Self::Address { .. })
    }

    /// Whether a retry may succeed, with another controller or a little later. Every call can be repeated safely: reads
    /// change nothing, changes have an idempotency key, and uploads are identified by their content.
    pub(crate) fn is_temporary(&self) -> bool {
        // Another controller may have free space, and a leader with a full disk hands over its leadership.
        let is_full = self.code() == Some(ErrorCode::DiskFull);
        is_full || matches!(self, Self::Unreachable { .. } | Self::Unavailable { .. } | Self::Broken { .. })
    }

    /// Whether it is the response of a controller.
    pub(super) fn is_response(&self) -> bool {
        matches!(self, Self::Unavailable { .. } | Self::Refused { .. } | Self::Adopting { .. })
    }

    /// Whether retries with the same controller are useless, but another one may answer.
    pub(super) fn is_of_one_controller(&self) -> bool {
        matches!(self, Self::Tls { .. } | Self::NotHttp { .. })
    }

    /// From a request without a response; `urls` are those of all controllers.
    pub(super) fn of_failure(url: &str, urls: &str, error: &reqwest::Error) -> Self {
        if let Some(failure) = TlsFailure::of(error) {
            return Self::Tls { url: url.to_owned(), failure };
        }
        if is_not_http(error) {
            return Self::NotHttp { url: url.to_owned() };
        }
        let timed_out = error.is_timeout() && !error.is_connect();
        let reason = if timed_out { "it does not answer in time".to_owned() } else { innermost(error) };
        Self::Unreachable { urls: urls.to_owned(), reason }
    }

    /// From a response with an error status.
    pub(super) fn of_answer(url: &str, what: &str, status: u16, body: &[u8]) -> Self {
        let Ok(ErrorBody { error }) = serde_json::from_slice(body) else {
            return match status {
                // From a proxy in front of the controller.
                502..=504 => Self::Unavailable { message: format!("{url} answered {status}; try again later") },
                429 => Self::Unavailable {
                    message: format!("{url} gets too many requests from this address; try again later"),
                },
                _ => Self::Foreign {
                    url: url.to_owned(),
                    status,
                    what: what.to_owned(),
                    hint: "check the address, and that client and cluster have the same version",
                },
            };
        };
        if let Some(paths) = error.adopting {
            return Self::Adopting { paths, message: error.message };
        }
        match error.code {
            ErrorCode::Unavailable | ErrorCode::Busy => Self::Unavailable { message: error.message },
            code => Self::Refused { code, message: error.message },
        }
    }
}

/// Whether the response is not HTTP.
fn is_not_http(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| (*error).source())
        .any(|error| error.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse))
}

/// The message of the innermost cause, without those of the layers above.
pub(crate) fn innermost(error: &(dyn Error + 'static)) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// `None` if the token may not do this.
pub(crate) async fn unless_forbidden<T>(
    answer: impl Future<Output = Result<T, ClientError>>,
) -> Result<Option<T>, ClientError> {
    match answer.await {
        Err(error) if error.code() == Some(ErrorCode::Forbidden) => Ok(None),
        answer => answer.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_cluster_is_explained_by_how_the_connection_failed() {
        let said = |reason: &str| {
            ClientError::Unreachable { urls: "https://192.0.2.1:7700".into(), reason: reason.into() }.to_string()
        };
        assert!(said("Connection refused (os error 111)").contains("systemctl status pontoon-controller"));
        assert!(said("failed to lookup address information: Name or service not known").contains("DNS record"));
        for silence in ["operation timed out", "No route to host (os error 113)"] {
            assert!(said(silence).contains("firewall") && said(silence).contains("new addresses"), "{}", said(silence));
        }
    }
}
