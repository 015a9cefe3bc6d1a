//! The domains of an app, and whether they have certificates.

use axum::extract::{Form, Path, Query};
use axum::response::Redirect;
use maud::{Markup, html};
use pontoon_api::call;
use pontoon_api::client::Escaped;
use pontoon_api::edge::{AddDomain, CertificateState, Domain, PutCertificate};
use pontoon_api::query::{AppQuery, DomainQuery};
use pontoon_model::AppName;
use serde::Deserialize;

use super::then;
use crate::api::{Answer, Api};
use crate::layout::{self, State, state};
use crate::text::time;

#[derive(Deserialize)]
pub(crate) struct Check {
    /// The host name whose DNS is looked up.
    dns: Option<String>,
}

pub(crate) async fn show(api: Api, Path(name): Path<AppName>, Query(Check { dns }): Query<Check>) -> Answer<Markup> {
    let checked = match &dns {
        Some(host) => Some(api.send(call::check_dns(host)).await?),
        None => None,
    };
    let domains = api.send(call::list_domains(&AppQuery::of(&name))).await?;
    Ok(layout::app_page(
        &name,
        "/domains",
        html! {
            @if let Some(check) = &checked {
                p.problem[!check.leads_here] role="status" { (state(if check.leads_here { State::Good } else { State::Bad }, "DNS")) ": " (check.text) }
            }
            @if domains.is_empty() { p { "The app has no custom domain yet." } } @else {
                div.scroll tabindex="0" role="region" aria-label="Domains" {
                    table {
                        thead { tr { th scope="col" { "Domain" } th scope="col" { "Certificate" } th scope="col" { "Action" } } }
                        tbody {
                            @for domain in &domains {
                                tr {
                                    th scope="row" { (domain.domain) }
                                    td { (certificate(domain)) }
                                    td {
                                        a href={ "?dns=" (Escaped(&domain.domain.split('/').next().unwrap_or_default())) } { "Check DNS" span.hidden { " of " (domain.domain) } } " "
                                        form.inline method="post" action={ "/apps/" (name) "/domains/remove" } {
                                            (layout::once())
                                            input type="hidden" name="domain" value=(domain.domain);
                                            button { "Remove " span.hidden { (domain.domain) } }
                                        }
                                    }
                                }
                            }
                        }
                    }
                }
            }
            section aria-labelledby="add" {
                h2 #add { "Add a domain" }
                p { "Its DNS record must point to the balancers. The certificate is then ordered, if an admin has enabled ACME." }
                form method="post" {
                    (layout::once())
                    label for="domain" { "Domain" }
                    input #domain name="domain" required placeholder="www.example.org" autocomplete="off" spellcheck="false";
                    button { "Add" }
                }
            }
            section aria-labelledby="upload" {
                h2 #upload { "Use a custom certificate" }
                form method="post" action={ "/apps/" (name) "/certificate" } {
                    (layout::once())
                    label for="chain" { "Certificate and intermediates, as PEM" }
                    textarea #chain name="chain" rows="3" required autocomplete="off" spellcheck="false" {}
                    label for="private" { "Private key, as PEM" }
                    textarea #private name="private" rows="3" required autocomplete="off" spellcheck="false" {}
                    button { "Upload" }
                }
            }
        },
    ))
}

fn certificate(domain: &Domain) -> Markup {
    let certificate = &domain.certificate;
    let (kind, text) = match certificate.certificate {
        CertificateState::Uploaded => (State::Good, "uploaded"),
        CertificateState::Ordered => (State::Good, "ordered"),
        CertificateState::Waits => (State::Busy, "being ordered"),
        CertificateState::Wildcard => (State::Busy, "none; upload one for this wildcard"),
        CertificateState::None => (State::Busy, "none"),
        CertificateState::Unknown => (State::Busy, "unknown"),
    };
    html! {
        (state(if certificate.error.is_some() { State::Bad } else { kind }, text))
        @if let Some(ends) = certificate.ends { ", expires " (time(ends)) }
        @if let Some(error) = &certificate.error { p { (error) } }
    }
}

#[derive(Deserialize)]
pub(crate) struct Named {
    key: Option<String>,
    domain: String,
}

pub(crate) async fn add(api: Api, Path(name): Path<AppName>, Form(form): Form<Named>) -> Answer<Redirect> {
    let body = AddDomain { domain: form.domain.trim().to_owned() };
    then(api.send_once(call::add_domain(&name, &body), form.key.as_deref()).await, &format!("/apps/{name}/domains"))
}

pub(crate) async fn remove(api: Api, Path(name): Path<AppName>, Form(form): Form<Named>) -> Answer<Redirect> {
    let remove = call::remove_domain(&name, &DomainQuery { domain: form.domain });
    then(api.send_once(remove, form.key.as_deref()).await, &format!("/apps/{name}/domains"))
}

#[derive(Deserialize)]
pub(crate) struct Pasted {
    key: Option<String>,
    chain: String,
    private: String,
}

pub(crate) async fn upload_certificate(
    api: Api,
    Path(name): Path<AppName>,
    Form(form): Form<Pasted>,
) -> Answer<Redirect> {
    let body = PutCertificate { chain: form.chain, key: form.private };
    let changed = api.send_once(call::put_certificate(&body), form.key.as_deref()).await;
    then(changed, &format!("/apps/{name}/domains"))
}
