//! Where an app is reached: its domains with their certificates, and its TCP ports.

use std::time::Duration;

use pontoon_api::App;
use pontoon_api::query::{AppQuery, DomainQuery};
use pontoon_api::traffic::edge::{AddDomain, CertificateState, Domain, NamedCertificate};
use pontoon_api::traffic::ports::{AddPort, Port};
use pontoon_model::{AcmeSettings, ProcessName};

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/domains", get(show).post(add)),
        ("/apps/{app}/domains/remove", post(remove)),
        ("/apps/{app}/ports", post(add_port)),
        ("/apps/{app}/ports/remove", post(remove_port)),
    ]
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let own = AppQuery::of(&app);
    let (row, domains, ports) = try_join!(
        api.send(call::show_app(&app)),
        api.send(call::list_domains(&own)),
        api.send(call::list_ports(&own))
    )?;
    let dns = match visit::query().text("dns") {
        Some(host) => match api.send(call::check_dns(&host)).await {
            Ok(check) => notices(if check.leads_here { Tone::Good } else { Tone::Warning }, [check.text]),
            Err(failure) => notices(Tone::Warning, [failure.message]),
        },
        None => html! {},
    };
    let field = Field::text("domain", "Domain")
        .example("www.example.org")
        .hint("You are then shown the DNS records that it needs.")
        .required();
    let is_acme_off = api.send(call::show_acme()).await.if_allowed()?.is_some_and(|acme| !acme.on);
    let consent = Field::switch("agree_tos", "Get HTTPS from Let's Encrypt, and agree to its terms", false)
        .hint(format!("They are at {}.", AcmeSettings::LETS_ENCRYPT_TERMS));
    let fields = [field].into_iter().chain(is_acme_off.then_some(consent));
    let add = Form::new(Endpoint::AddDomain, Tab::Domains.of(&app), "Add the domain").fields(fields);
    let about = format!("Its default name is {}.", or_dash(row.domains.first()));
    Ok(Page::of_app(&app, Tab::Domains).show(html! {
        (card("Domains").about(&about).action(ui::offer(Endpoint::SetAcme, "/https", "HTTPS settings")).show(html! { (dns) (list(&app, domains)) (add) }))
        (port_card(&row, &ports))
    }))
}

fn url_of(app: &App, one: &Domain) -> String {
    let scheme = if one.certificate.fingerprint.is_some() { "https" } else { "http" };
    let alike =
        app.urls.iter().filter_map(|url| url.parse::<http::Uri>().ok()).find(|url| url.scheme_str() == Some(scheme));
    let port = alike.and_then(|url| url.port_u16());
    let (host, path) = one.domain.split_once('/').unwrap_or((&one.domain, ""));
    match port {
        _ if host.starts_with('*') => one.domain.clone(),
        Some(port) => format!("{scheme}://{host}:{port}/{path}"),
        None => format!("{scheme}://{host}/{path}"),
    }
}

/// Its address with HTTPS, its first own domain among those of all apps, or else its default address.
pub(super) fn main_address(app: &App, all: &[Domain]) -> Option<String> {
    let own = all.iter().find(|one| one.app == app.name && !one.domain.starts_with('*')).map(|one| url_of(app, one));
    let secure = app.urls.first().filter(|url| url.starts_with("https:")).cloned();
    secure.or(own).or_else(|| app.urls.first().cloned()).filter(|_| app.scale.contains_key(&ProcessName::web()))
}

/// Its first domains, and its default address.
pub(super) fn addresses(app: &App, domains: &[Domain]) -> Markup {
    const MOST: usize = 3;
    let default = app.urls.iter().find(|url| app.domains.iter().any(|host| url.contains(&format!("//{host}"))));
    let default = default.filter(|_| app.live.is_none() || app.scale.contains_key(&ProcessName::web()));
    let url = |one| url_of(app, one);
    html! {
        @for url in domains.iter().take(MOST).map(url).chain(default.cloned()) { div { (ui::web_link(&url)) } }
        @if domains.len() > MOST { a href=(Tab::Domains.of(&app.name)) { (domains.len() - MOST) " more" } }
        @if domains.is_empty() && default.is_none() { "no web address" }
    }
}

fn list(app: &AppName, mut domains: Vec<Domain>) -> Markup {
    domains.sort_by_key(|one| std::cmp::Reverse(one.added_at));
    let list = List::new("domains", domains, |one| one.domain.clone())
        .or(Icon::Globe, "The app has no domain of its own yet.");
    list.table(&["Domain", "Certificate", ""], |one| {
        let remove = Form::new(Endpoint::RemoveDomain, format!("/apps/{app}/domains/remove"), "Remove").item(&one.domain);
        html! {
            th.prose scope="row" {
                (one.domain)
                @if let Some(name) = pontoon_api::traffic::typed_domain::readable(&one.domain) {
                    " " span.hint { (name) }
                }
            }
            td.prose { (certificate(&one.certificate)) }
            td {
                div.actions {
                    a.button href=(visit::here_with("dns", one.domain.split('/').next().unwrap_or_default())) { "Check DNS" }
                    (remove.ask("Requests to this domain no longer reach the app."))
                }
            }
        }
    })
}

pub(crate) fn certificate(certificate: &NamedCertificate) -> Markup {
    let (tone, text) = match certificate.certificate {
        CertificateState::Uploaded => (Tone::Good, "uploaded"),
        CertificateState::Ordered => (Tone::Good, "automatic"),
        CertificateState::Waits if certificate.error.is_some() => (Tone::Bad, "order failed"),
        CertificateState::Waits => (Tone::Busy, "being ordered"),
        CertificateState::Wildcard => (Tone::Warning, "a wildcard needs an upload"),
        CertificateState::None => (Tone::Neutral, "none"),
        CertificateState::Unknown => (Tone::Neutral, "unknown"),
    };
    html! {
        (badge(if certificate.error.is_some() { Tone::Bad } else { tone }, text))
        @if let Some(ends) = certificate.ends { span.hint { " expires " (time(ends)) } }
        @if let Some(error) = &certificate.error {
            p.error { (message(error)) }
            @if let Some(next) = certificate.next { p.hint { "Next try: " (time(next)) } }
        }
    }
}

fn port_card(app: &App, ports: &[Port]) -> Markup {
    let processes = Vec::from_iter(app.scale.keys().filter(|process| process.is_tcp()));
    let add = Form::new(Endpoint::AddPort, format!("/apps/{}/ports", app.name), "Open a port");
    let add = add
        .fields([
            Field::one_of("process", "Process", &processes),
            Field::number("port", "Port").hint("Empty: any free one."),
        ])
        .more([
            Field::one_of("proxy_protocol", "PROXY protocol", ["off", "v1", "v2"]).value("off"),
            Field::text("idle", "Close idle connections after").example("10m"),
            Field::number("connections", "Connections per balancer").example("1000"),
        ]);
    let list = List::new("ports", ports, |port| port.port.to_string());
    let list = list.or(Icon::Machine, "No port is open. A process named `tcp` or `tcp-NAME` can have one.").table(&["Port", "Process", "Balancers", ""], |port| {
        let close = Form::new(Endpoint::RemovePort, format!("/apps/{}/ports/remove", app.name), "Close port").item(port.port);
        html! {
            th scope="row" { (port.port) }
            td { (port.process) }
            td.prose {
                @if port.balancers.is_empty() { (badge(Tone::Warning, "unknown")) span.hint { " No balancer has reported it to this controller; try to connect." } }
                @for at in &port.balancers {
                    (badge(Tone::good_if(at.listening), format!("{} {}", at.balancer, if at.listening { "listens" } else { "does not listen" }))) " "
                    @if let Some(problem) = &at.problem { p.error { (message(problem)) } }
                }
            }
            td { div.actions { (close.ask("Clients can no longer connect to it.")) } }
        }
    });
    let add = html! { @if !processes.is_empty() { (add.dialog("Anybody who reaches a balancer can then connect to this process.")) } };
    card("TCP ports").about("For processes that do not speak HTTP.").action(add).show(list)
}

async fn add(form: Submitted, Path(app): Path<AppName>) -> Answer<Response> {
    let domain = crate::typed::required("domain", form.domain("domain")?)?;
    domain.check_reachable().map_err(|error| Failure::of_field("domain", error))?;
    let request = AddDomain { agree_tos: form.is_on("agree_tos"), ..AddDomain::of(&domain) };
    let added = form.send(call::add_domain(&app, &request)).await?;
    let no_https = added.awaits_consent.then_some("It has no HTTPS until you agree to the terms of Let's Encrypt.");
    let what = if added.already { "The app has this domain already" } else { "Added the domain" };
    let Some(records) = added.records.filter(|records| !records.is_empty()) else {
        return Ok(done(Tab::Domains.of(&app), what)?.into_response());
    };
    let content = html! {
        (notices(Tone::Warning, no_https))
        (notices(Tone::Warning, &added.changed.notes))
        p { "Create these records at your DNS provider, then choose Check DNS." }
        (crate::pages::cluster::dns::record_table(&records))
        p.hint { "To see them later, add the domain again." }
    };
    Ok(Page::of_app(&app, Tab::Domains).result(what, content, &Tab::Domains.of(&app)).into_response())
}

async fn remove(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::remove_domain(&app, &DomainQuery { domain: form.get("item")? })).await?;
    done(Tab::Domains.of(&app), "Removed the domain")
}

async fn add_port(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let body = AddPort {
        process: form.optional("process")?,
        port: form.number("port")?,
        proxy_protocol: form.choice("proxy_protocol")?,
        idle_ms: form.duration("idle", Duration::from_millis(1))?.unwrap_or_default(),
        connections: form.number("connections")?,
    };
    let port = form.send(call::add_port(&app, &body)).await?;
    done(Tab::Domains.of(&app), format!("Balancers are asked to open port {}", port.port))
}

async fn remove_port(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::remove_port(&app, form.count("item")?)).await?;
    done(Tab::Domains.of(&app), "Removed the port")
}
