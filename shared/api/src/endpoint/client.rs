//! The typed client, without IO. A function in [`call`](super::call) returns a [`Call`]: a request, and the type of its
//! response. A transport sends it: the CLI over the network with retries, the dashboard straight to the router.

use std::fmt;
use std::marker::PhantomData;

use serde::Serialize;
use serde_json::Value;

use super::Endpoint;
use crate::escaped::Escaped;
use crate::list::{ListQuery, Listed};
use crate::media::Lines;
use crate::observability::logs::{LogFilter, LogLine};
use crate::query::{Consistency, ConsistencyQuery, Parameters};

/// A request whose response is an `A`: a type that is read from JSON, or one of [`media`](crate::media).
///
/// ```
/// let app = "shop".parse().unwrap();
/// let call: pontoon_api::Call<pontoon_api::App> = pontoon_api::call::show_app(&app);
/// assert_eq!(call.request().target(), "/v1/apps/shop");
/// ```
#[must_use = "a call does nothing until a transport sends it"]
pub struct Call<A> {
    request: Request,
    answer: PhantomData<fn() -> A>,
}

impl<A> Call<A> {
    pub(crate) fn new(request: Request) -> Self {
        Self { request, answer: PhantomData }
    }

    pub fn request(&self) -> &Request {
        &self.request
    }

    pub fn into_request(self) -> Request {
        self.request
    }

    /// For a caller that passes the response on without looking into it.
    pub fn untyped(self) -> Call<serde_json::Value> {
        Call::new(self.request)
    }

    /// Makes a read include every change that was acknowledged before.
    pub fn linearizable(self) -> Self {
        let query = ConsistencyQuery { consistency: Some(Consistency::Linearizable), at_index: None };
        Self::new(self.request.with_query(&query))
    }

    /// Makes a read at least as new as the change at `index`.
    pub fn at_index(self, index: u64) -> Self {
        Self::new(self.request.at_index(index))
    }
}

impl<T: Listed> Call<Vec<T>> {
    /// Asks for a part of the list.
    pub fn page(self, query: &ListQuery) -> Self {
        Self::new(self.request.with_query(query))
    }
}

impl Call<Lines<LogLine>> {
    /// Asks for only some lines.
    pub fn filter(self, filter: &LogFilter) -> Self {
        Self::new(self.request.with_query(filter))
    }
}

/// What a transport sends. It is not generic, so neither is the code that sends it. It has no `Debug`, as bodies contain
/// secrets.
#[derive(Clone)]
pub struct Request {
    endpoint: Endpoint,
    target: String,
    body: Option<Vec<u8>>,
}

impl Request {
    pub(crate) fn new(endpoint: Endpoint, path: String) -> Self {
        Self { endpoint, target: path, body: None }
    }

    pub(crate) fn with_query<Q: Parameters>(self, query: &Q) -> Self {
        self.with_parameters(&serde_json::to_value(query).expect("parameters are structs of plain values"))
    }

    /// Leaves out what is null or false. That is the default of every parameter, and an older controller may refuse one
    /// that it does not know.
    fn with_parameters(mut self, parameters: &Value) -> Self {
        for (name, value) in parameters.as_object().into_iter().flatten() {
            let value: &dyn fmt::Display = match value {
                Value::Null | Value::Bool(false) => continue,
                Value::String(text) => text,
                other => other,
            };
            let separator = if self.target.contains('?') { '&' } else { '?' };
            self.target += &format!("{separator}{name}={}", Escaped(value));
        }
        self
    }

    pub(crate) fn with_body<B: Serialize>(self, body: &B) -> Self {
        Self { body: Some(serde_json::to_vec(body).expect("bodies of the API have string keys only")), ..self }
    }

    /// See [`Call::at_index`].
    #[must_use]
    pub fn at_index(self, index: u64) -> Self {
        self.with_query(&ConsistencyQuery { at_index: Some(index), consistency: None })
    }

    /// For a caller that has not made it, and so does not know the type of its response.
    pub fn untyped(self) -> Call<Value> {
        Call::new(self)
    }

    pub fn endpoint(&self) -> Endpoint {
        self.endpoint
    }

    pub fn method(&self) -> &'static str {
        self.endpoint.method()
    }

    /// Path and query, percent-encoded.
    pub fn target(&self) -> &str {
        &self.target
    }

    /// JSON.
    pub fn body(&self) -> Option<&[u8]> {
        self.body.as_deref()
    }
}

impl<A> From<Call<A>> for Request {
    fn from(call: Call<A>) -> Self {
        call.request
    }
}

/// Method and path, for messages.
impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.target.split_once('?').map_or(self.target.as_str(), |(path, _)| path);
        write!(f, "{} {path}", self.method())
    }
}

#[cfg(test)]
mod tests {
    use pontoon_model::{AppName, BuildId};

    use super::*;
    use crate::apps::SetScale;
    use crate::endpoint::call;
    use crate::query::{DomainQuery, LogQuery, RemoveControllerQuery};

    fn shop() -> AppName {
        "shop".parse().unwrap()
    }

    fn line<A>(call: Call<A>) -> String {
        format!("{} {}", call.request().method(), call.request().target())
    }

    #[test]
    fn a_call_has_the_method_path_and_body_of_its_row() {
        assert_eq!(line(call::show_build(&shop(), BuildId(7))), "GET /v1/apps/shop/builds/b7");
        assert_eq!(call::restart(&shop()).request().body(), None);
        let scale = SetScale { count: Some(2), ..SetScale::default() };
        let request = call::set_scale(&shop(), &scale).into_request();
        assert_eq!(request.to_string(), "PUT /v1/apps/shop/scale");
        assert_eq!(serde_json::from_slice::<SetScale>(request.body().unwrap()).unwrap(), scale);
    }

    #[test]
    fn text_stays_within_its_parameter() {
        assert_eq!(line(call::remove_webhook("a/test?b#c ü%")), "DELETE /v1/webhooks/a%2Ftest%3Fb%23c%20%C3%BC%25");
        let query = DomainQuery { domain: "*.example.org/a&b=c+".into() };
        assert_eq!(
            line(call::remove_domain(&shop(), &query)),
            "DELETE /v1/apps/shop/domains?domain=%2A.example.org%2Fa%26b%3Dc%2B"
        );
    }

    #[test]
    fn only_parameters_that_are_set_are_sent() {
        let north = "north".parse().unwrap();
        assert_eq!(
            line(call::remove_controller(&north, &RemoveControllerQuery::default())),
            "DELETE /v1/controllers/north"
        );
        let filter = LogFilter { text: Some("a b".into()), ..LogFilter::default() };
        let logs = call::app_logs(&shop(), &LogQuery { follow: true, tail: Some(0), ..LogQuery::default() });
        assert_eq!(
            line(logs.filter(&filter).at_index(9)),
            "GET /v1/apps/shop/logs?follow=true&tail=0&text=a%20b&at_index=9"
        );
        assert_eq!(
            line(call::list_apps().page(&ListQuery::first(5)).linearizable()),
            "GET /v1/apps?limit=5&consistency=linearizable"
        );
    }
}
