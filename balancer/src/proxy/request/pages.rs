//! The balancer's own responses. Plain text, because they are read in terminals and logs as often as in browsers.

use std::time::Duration;

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{Response, StatusCode};
use pontoon_model::Traffic;

use crate::proxy::request::authority::BadTarget;

/// Names the error. Only the balancer's own responses have it.
const X_PONTOON_ERROR: HeaderName = HeaderName::from_static("x-pontoon-error");
/// In seconds: after a deployment or restart servos are ready within a few.
const RETRY_AFTER_SECONDS: &str = "2";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Page {
    BadTarget(BadTarget),
    /// The client did not send the whole body.
    BodyCut,
    /// The client stopped sending its body.
    BodyStalled,
    UnknownHost(String),
    /// The app serves only other paths.
    UnservedPath,
    NoServo {
        host: String,
        reason: String,
    },
    /// No servo could be reached, so none received the request.
    Unreachable {
        host: String,
        tried: usize,
    },
    /// The connections to this many servos broke after the request was sent.
    Broken {
        host: String,
        servos: usize,
    },
    /// All servos have reached their request limit, or too many requests already wait for one.
    Crowded {
        host: String,
    },
    /// This balancer has no file descriptors or other resources left for a connection.
    NoRoom,
    Maintenance {
        host: String,
    },
    /// The app accepts requests over TLS only.
    UseHttps {
        location: String,
    },
    /// From an app's default name. Browsers must not remember that, since its domains change.
    UseDomain {
        location: String,
    },
    /// The app redirects to another of its names.
    Moved {
        location: String,
    },
    /// The app needs a password, and the request has none or a wrong one.
    Login {
        host: String,
    },
    /// A step of signing in to an app for members.
    SignIn {
        location: String,
        cookie: Option<String>,
    },
    /// The client is not on the app's allowlist.
    NotAllowed {
        address: std::net::IpAddr,
    },
    NotSignedIn,
    NoMember,
    BadTicket,
    /// For the dashboard's address.
    NoController,
    ControllerGone,
    /// The client exceeds the app's rate limit per address.
    TooMany {
        wait: Duration,
    },
    /// The request's target and headers exceed the app's limit.
    HeadTooLarge {
        max: u32,
    },
    /// The request's body exceeds the app's limit.
    BodyTooLarge {
        max: u64,
    },
    TimedOut {
        host: String,
        millis: u32,
    },
    /// A servo switched the protocol although nobody asked for it.
    UnaskedUpgrade {
        host: String,
    },
    Unreadable {
        host: String,
    },
}

impl Page {
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            Self::BadTarget(_) | Self::BodyCut => StatusCode::BAD_REQUEST,
            Self::BodyStalled => StatusCode::REQUEST_TIMEOUT,
            Self::UnknownHost(_) | Self::UnservedPath => StatusCode::NOT_FOUND,
            Self::NoServo { .. }
            | Self::Unreachable { .. }
            | Self::Crowded { .. }
            | Self::NoRoom
            | Self::NoController
            | Self::Maintenance { .. } => StatusCode::SERVICE_UNAVAILABLE,
            // Keeps the method and the body, unlike 301 and 302.
            Self::UseHttps { .. } | Self::Moved { .. } => StatusCode::PERMANENT_REDIRECT,
            Self::UseDomain { .. } => StatusCode::TEMPORARY_REDIRECT,
            Self::Login { .. } | Self::NotSignedIn => StatusCode::UNAUTHORIZED,
            Self::SignIn { .. } => StatusCode::SEE_OTHER,
            Self::NotAllowed { .. } | Self::NoMember | Self::BadTicket => StatusCode::FORBIDDEN,
            Self::ControllerGone => StatusCode::BAD_GATEWAY,
            Self::TooMany { .. } => StatusCode::TOO_MANY_REQUESTS,
            Self::HeadTooLarge { .. } => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            Self::BodyTooLarge { .. } => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Broken { .. } | Self::UnaskedUpgrade { .. } | Self::Unreadable { .. } => StatusCode::BAD_GATEWAY,
            Self::TimedOut { .. } => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    fn code(&self) -> &'static str {
        match self {
            Self::BadTarget(_) | Self::BodyCut => "bad-request",
            Self::BodyStalled => "body-stalled",
            Self::UnknownHost(_) => "unknown-host",
            Self::UnservedPath => "unserved-path",
            Self::NoServo { .. } => "no-servo",
            Self::Unreachable { .. } => "unreachable",
            Self::Broken { .. } => "broken",
            Self::Crowded { .. } => "crowded",
            Self::NoRoom => "no-room",
            Self::Maintenance { .. } => "maintenance",
            Self::UseHttps { .. } | Self::UseDomain { .. } => "use-https",
            Self::Moved { .. } => "moved",
            Self::Login { .. } => "login",
            Self::SignIn { .. } | Self::NotSignedIn | Self::BadTicket => "sign-in",
            Self::NotAllowed { .. } => "not-allowed",
            Self::NoMember => "no-member",
            Self::NoController | Self::ControllerGone => "no-controller",
            Self::TooMany { .. } => "too-many-requests",
            Self::HeadTooLarge { .. } => "head-too-large",
            Self::BodyTooLarge { .. } => "body-too-large",
            Self::TimedOut { .. } => "timeout",
            Self::UnaskedUpgrade { .. } => "unasked-upgrade",
            Self::Unreadable { .. } => "unreadable-response",
        }
    }

    fn text(&self) -> String {
        match self {
            Self::BadTarget(why) => format!("The request cannot be routed: {why}.\n"),
            Self::SignIn { .. } | Self::NotSignedIn => {
                "This app is only for the members of its project. Open it in a browser to sign in.\n".into()
            }
            Self::NotAllowed { address } => format!("This app does not admit visitors from {address}.\n"),
            Self::NoMember => {
                "This app is only for the members of its project. Ask an admin of the project to add you.\n".into()
            }
            Self::BadTicket => {
                "This sign-in has expired, or was begun in another browser. Allow cookies, and open the app again.\n"
                    .into()
            }
            Self::NoController => {
                "No controller answers, so nothing was changed and nobody can sign in. Try again.\n".into()
            }
            Self::ControllerGone => {
                "The controller stopped before it answered. Check whether your change was made, and try again.\n".into()
            }
            Self::BodyCut => "The request's body ended before it was complete.\n".into(),
            Self::BodyStalled => "The rest of the request's body did not arrive in time.\n".into(),
            Self::UnservedPath => "The compose file of this app routes only other paths to it.\n".into(),
            Self::UnknownHost(host) => format!(
                "No app is configured for {host}.\n\nIf it is yours: `pontoon http routes` lists the host names that have \
                 an app, `pontoon app list` the apps.\n"
            ),
            Self::NoServo { host, reason } if reason.is_empty() => {
                format!("{host} has no running servo at the moment.\n\n`pontoon ps` shows its servos.\n")
            }
            Self::NoServo { host, reason } => format!("{host} cannot answer now: {reason}\n"),
            Self::Unreachable { host, tried } => format!(
                "{host} cannot answer now: {tried} attempt(s), and no servo could be reached. The request was not \
                 processed; try again.\n"
            ),
            Self::Broken { host, servos: 0 | 1 } => format!(
                "A servo of {host} closed the connection before it answered. The request may have been processed.\n"
            ),
            Self::Broken { host, servos } => format!(
                "{servos} servos of {host} closed the connection before they answered. The request was not sent to another.\n"
            ),
            Self::Crowded { host } => {
                format!("{host} has too many requests at the moment; this one was not processed. Try again.\n")
            }
            Self::NoRoom => {
                "This balancer has too many connections at the moment; the request was not processed. Try again.\n"
                    .into()
            }
            Self::Maintenance { host } => format!("{host} is in maintenance.\n"),
            Self::UseHttps { location } | Self::UseDomain { location } | Self::Moved { location } => {
                format!("This app is available at {location}\n")
            }
            Self::Login { host } => format!("{host} requires a user name and a password.\n"),
            Self::TooMany { wait } => {
                format!("Too many requests came from your address. Try again in {} s.\n", wait.as_secs())
            }
            Self::HeadTooLarge { max } => {
                format!("The request's target and headers exceed the limit of {max} bytes.\n")
            }
            Self::BodyTooLarge { max } => {
                format!("The request's body exceeds the limit of {max} bytes.\n")
            }
            Self::TimedOut { host, millis } => {
                format!("A servo of {host} did not begin to respond within {} s.\n", f64::from(*millis) / 1_000.0)
            }
            Self::UnaskedUpgrade { host } => {
                format!("A servo of {host} switched protocols without an upgrade request.\n")
            }
            Self::Unreadable { host } => format!(
                "The response of {host} is not valid HTTP, so it was not passed on. The balancer's log says what is wrong with it.\n"
            ),
        }
    }

    /// The app's own page for this error, if it has one.
    fn custom_page<'a>(&self, traffic: Option<&'a Traffic>) -> Option<&'a str> {
        let page = match (self, traffic?) {
            (Self::Maintenance { .. }, traffic) => &traffic.maintenance_page,
            (page, traffic) if page.status().is_server_error() => &traffic.error_page,
            _ => return None,
        };
        (!page.is_empty()).then_some(page)
    }

    /// `traffic`: settings of the app that was asked for.
    pub(crate) fn into_response(self, traffic: Option<&Traffic>) -> Response<Bytes> {
        let (kind, text) = match self.custom_page(traffic) {
            Some(page) => ("text/html; charset=utf-8", Bytes::copy_from_slice(page.as_bytes())),
            None => ("text/plain; charset=utf-8", Bytes::from(self.text())),
        };
        let mut response = Response::new(text);
        *response.status_mut() = self.status();
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(X_PONTOON_ERROR, HeaderValue::from_static(self.code()));
        match &self {
            Self::TooMany { wait } => {
                headers.insert(RETRY_AFTER, HeaderValue::from(wait.as_secs()));
            }
            // The host was validated, and the path comes from a parsed target.
            Self::Login { .. } => {
                headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"app\", charset=\"UTF-8\""));
            }
            Self::SignIn { location, cookie } => {
                let lines = [(LOCATION, Some(location)), (http::header::SET_COOKIE, cookie.as_ref())];
                headers.extend(lines.into_iter().filter_map(|(name, value)| Some((name, header_value(value?)?))));
            }
            Self::UseHttps { location } | Self::UseDomain { location } | Self::Moved { location } => {
                if let Some(location) = header_value(location) {
                    headers.insert(LOCATION, location);
                }
            }
            _ if self.status() == StatusCode::SERVICE_UNAVAILABLE => {
                headers.insert(RETRY_AFTER, HeaderValue::from_static(RETRY_AFTER_SECONDS));
            }
            _ => {}
        }
        response
    }
}

/// From bytes, since a path may have raw UTF-8.
fn header_value(text: &str) -> Option<HeaderValue> {
    HeaderValue::from_bytes(text.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_keeps_a_path_that_is_not_ascii() {
        let location = "https://a.example/größe".to_owned();
        let response = Page::UseHttps { location: location.clone() }.into_response(None);
        assert_eq!(response.headers()[LOCATION].as_bytes(), location.as_bytes());
    }
}
