//! The way of a form. If it is applied, the browser goes on to a page that says so. If it is refused or needs a review, its own page is
//! drawn again with what was typed. If that page cannot be drawn, as after the end of a session, a plain one keeps the input.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Extension, Router};
use http::header::{CONTENT_TYPE, SET_COOKIE};
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode};
use maud::{Markup, html};
use pontoon_api::access::permissions::REVISION_HEADER;
use pontoon_api::{Call, Changed, Endpoint};
use pontoon_model::AppName;
use serde::de::DeserializeOwned;
use tower::Service as _;

use crate::Origin;
use crate::api::Api;
use crate::failure::{Answer, Failure};
use crate::session::{Cookie, Ended, Target};
use crate::text::{in_query, message};
use crate::typed::Typed;
use crate::ui::{self, Field, Tone};

/// Of a form without files, in bytes: an app's 128 KiB of variables fit, even if every byte is escaped.
pub(crate) const MOST_BYTES: usize = 512 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(20);

/// A form that goes back to its sender.
pub(crate) struct Returned {
    pub(crate) typed: Typed,
    pub(crate) failure: Failure,
    /// Set by the form, if the page still has it.
    pub(crate) is_shown: AtomicBool,
}

/// Shared, since the fields beside an upload are only read by its handler.
type Input = Arc<Mutex<Typed>>;

fn copy_of(input: &Input) -> Typed {
    input.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// A form that was sent, for its handler.
pub(crate) struct Submitted {
    pub(crate) api: Api,
    typed: Typed,
    input: Input,
}

impl Deref for Submitted {
    type Target = Typed;

    fn deref(&self) -> &Typed {
        &self.typed
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Submitted {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Response> {
        let input = parts.extensions.get::<Input>().cloned().unwrap_or_default();
        Ok(Self { api: Api::from_request_parts(parts, state).await?, typed: copy_of(&input), input })
    }
}

pub(crate) fn revision_field(endpoint: Endpoint) -> String {
    format!("_revision.{}", endpoint.name())
}

impl Submitted {
    pub(crate) fn add(&mut self, name: &str, value: &str) -> Answer<()> {
        self.input.lock().unwrap_or_else(PoisonError::into_inner).add(name, value)?;
        self.typed.add(name, value)
    }

    /// A change is applied once, however often the form is sent, and only to the settings that its page has shown.
    pub(crate) async fn send<T: DeserializeOwned>(&self, call: Call<T>) -> Answer<T> {
        let endpoint = call.request().endpoint();
        let key = endpoint.takes_idempotency_key().then(|| ("idempotency-key", self.raw("_key")));
        let revision =
            Endpoint::WITH_REVISION.contains(&endpoint).then(|| (REVISION_HEADER, self.raw(&revision_field(endpoint))));
        let headers = Vec::from_iter(key.into_iter().chain(revision).filter(|(_, value)| !value.is_empty()));
        self.api.send_with(call, &headers).await
    }

    /// For endpoints that take it in their body.
    pub(crate) fn version(&self, endpoint: Endpoint) -> Answer<Option<u64>> {
        self.number(&revision_field(endpoint))
    }

    /// Whether its sender has seen a review of exactly this input, and agreed.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.raw("_confirmed") == self.fingerprint()
    }

    /// Goes on if the form is confirmed, and otherwise returns it with `review`.
    pub(crate) fn confirm(&self, review: Markup) -> Answer<()> {
        if self.is_confirmed() { Ok(()) } else { Err(Self::review(review)) }
    }

    /// For a form that adds something, if the API would silently replace one of the same name.
    pub(crate) fn confirm_replacing<'a>(&self, name: &str, mut taken: impl Iterator<Item = &'a String>) -> Answer<()> {
        match taken.any(|other| other == name) {
            true => self.confirm(ui::notices(Tone::Warning, [format!("{name} exists already, and this replaces it.")])),
            false => Ok(()),
        }
    }

    pub(crate) fn review(review: Markup) -> Failure {
        Failure {
            review: Some(review),
            ..Failure::new(StatusCode::OK, "This form needs a review, which its own page shows. Open that again.")
        }
    }
}

/// After a change, the browser gets a page anew, so that loading it again repeats nothing.
#[derive(Clone)]
pub(crate) struct Done {
    to: String,
    toast: String,
}

/// `toast` must claim no more than what has happened by now.
pub(crate) fn done(to: impl Into<String>, toast: impl Into<String>) -> Answer<Done> {
    Ok(Done { to: to.into(), toast: toast.into() })
}

/// If the change has started a deployment, only that one's page can tell how it ends.
pub(crate) fn watch(changed: Changed, app: &AppName, to: impl Into<String>, toast: impl Into<String>) -> Answer<Done> {
    match changed.deployment {
        Some(id) => done(format!("/apps/{app}/deployments/{}", id.0), ""),
        None => done(to, toast),
    }
}

impl IntoResponse for Done {
    fn into_response(self) -> Response {
        let redirect = Redirect::to(&self.to);
        (Extension(self), redirect).into_response()
    }
}

pub(crate) async fn handle(
    State(pages): State<Router>,
    Extension(origin): Extension<Origin>,
    request: Request,
    next: Next,
) -> Answer<Response> {
    if request.method() != Method::POST {
        return Ok(next.run(request).await);
    }
    let (mut parts, body) = request.into_parts();
    let has_files = parts.headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"multipart/"));
    let (typed, body) = if has_files { (Typed::default(), body) } else { (read(body).await?, Body::empty()) };
    let (input, headers) = (Input::new(typed.into()), parts.headers.clone());
    parts.extensions.insert(input.clone());
    // A handler with several steps must not stop halfway when the browser leaves.
    let mut response =
        pontoon_kit::spawn(next.run(Request::from_parts(parts, body))).await.map_err(Failure::internal)?;
    if let Some(Done { toast, .. }) = response.extensions_mut().remove() {
        return Ok((Cookie::Done.set(&origin, &headers, &in_query(&format!("{toast:.300}"))), response).into_response());
    }
    if response.extensions().get::<Ended>().is_some() {
        let why = html! {
            "Your session has expired, so nothing was changed. " a href="/" target="_blank" { "Sign in in a new tab" } ", then send this form again."
        };
        let mut page = (StatusCode::UNAUTHORIZED, kept(&copy_of(&input), has_files, why)).into_response();
        for cookie in response.headers().get_all(SET_COOKIE) {
            page.headers_mut().append(SET_COOKIE, cookie.clone());
        }
        return Ok(page);
    }
    let Some(failure) = response.extensions_mut().remove::<Failure>() else { return Ok(response) };
    let returned = Arc::new(Returned { typed: copy_of(&input), failure, is_shown: false.into() });
    let page = draw_again(pages, origin, headers, &returned).await;
    let why = html! {
        @if returned.failure.status == StatusCode::CONFLICT { p { "This form may be out of date. Load its page again to see what is possible now." } }
        (message(&returned.failure.message))
    };
    let page = page.unwrap_or_else(|| kept(&returned.typed, has_files, why).into_response());
    Ok((returned.failure.status, page).into_response())
}

async fn read(body: Body) -> Answer<Typed> {
    match tokio::time::timeout(BODY_TIMEOUT, axum::body::to_bytes(body, MOST_BYTES)).await {
        Ok(Ok(bytes)) => Typed::parse(&bytes),
        _ => Err(Failure::invalid("A form may have 512 KiB, and must arrive within 20 s. Nothing was changed.")),
    }
}

async fn draw_again(
    mut pages: Router,
    origin: Origin,
    headers: HeaderMap,
    returned: &Arc<Returned>,
) -> Option<Response> {
    let page = Target::from(returned.typed.text("_page")?);
    let mut request =
        Request::get(page.path()).extension(origin).extension(returned.clone()).body(Body::empty()).ok()?;
    *request.headers_mut() = headers;
    let Ok(page) = pages.call(request).await;
    (page.status().is_success() && returned.is_shown.load(Ordering::Relaxed)).then_some(page)
}

fn kept(typed: &Typed, has_files: bool, why: Markup) -> Markup {
    let is_secret = |name: &str| ["password", "secret", "token"].iter().any(|word| name.contains(word));
    let content = html! {
        h1 { "The form was not accepted" }
        div.refusal role="alert" { (ui::notice(Tone::Bad, why)) }
        @if has_files { p { "Go back in your browser, which keeps what you have entered." } } @else {
            form method="post" {
                @for (name, value) in typed.pairs().filter(|(_, value)| !value.is_empty()) {
                    @if name.starts_with('_') { input type="hidden" name=(name) value=(value); }
                    @else if is_secret(name) { (Field::secret(name, name).value(value)) }
                    @else { (Field::area(name, name, value.lines().count().min(12)).value(value)) }
                }
                button { "Send again" }
            }
        }
        p { a href=(Target::from(typed.raw("_page").to_owned()).path()) { "Back to the page" } }
    };
    ui::page::plain("The form was not accepted", content)
}
