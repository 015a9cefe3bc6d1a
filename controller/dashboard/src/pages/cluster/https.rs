//! The base domain, certificates, and the dashboard's own address.

use pontoon_api::accounts::sign_in::{Dashboard, SetDashboard};
use pontoon_api::traffic::acme::{Acme, RetryOrders, SetAcme};
use pontoon_api::traffic::edge::{Certificate, PutCertificate, SetBaseDomain};

use crate::pages::app::domains;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/https", get(show)),
        ("/https/base-domain", post(set_base_domain)),
        ("/https/acme", post(set_acme)),
        ("/https/acme/off", post(end_acme)),
        ("/https/retry", post(retry)),
        ("/https/certificates", post(upload)),
        ("/https/certificates/remove", post(remove)),
        ("/https/dashboard", post(set_address)),
        ("/https/dashboard/off", post(end_address)),
    ]
}

const PAGE: &str = "/https";

async fn show(api: Api) -> Answer<Markup> {
    let (status, mut acme, certificates, dashboard) = try_join!(
        api.send(call::show_status()),
        api.send(call::show_acme()),
        api.send(call::list_certificates()),
        api.send(call::show_dashboard())
    )?;
    let base = Form::new(Endpoint::SetBaseDomain, "/https/base-domain", "Change").subject("the base domain");
    let base = base.fields([Field::text("domain", "Base domain")
        .example("apps.example.org")
        .hint("The next page has the DNS records that it needs.")
        .required()
        .wide()]);
    let base =
        base.dialog(format!("Every app gets a new default name, and those below {} stop working.", status.base_domain));
    acme.names.sort_by_key(|name| name.certificate.error.is_none());
    let names = List::new("names", &acme.names, |name| name.host.clone()).table(&["Name", "Certificate"], |name| {
        html! { th scope="row" { (name.host) } td.prose { (domains::certificate(&name.certificate)) } }
    });
    let wildcard = format!("*.{}", status.base_domain);
    let no_https = certificates.iter().all(|one| !one.names.contains(&wildcard)).then(|| {
        format!("These names have no certificate yet. For HTTPS, make the balancers their name servers under DNS records, or upload a certificate for `{wildcard}`.")
    });
    let has_failed = acme.error.is_some() || acme.names.iter().any(|name| name.certificate.error.is_some());
    Ok(Page::of(Section::Https).show(html! {
        div.columns {
            (card("Base domain").action(ui::offer(Endpoint::ShowBaseDomain, super::dns::PAGE, "DNS records")).action(base).show(html! { p { "Apps are reached at " code { "APP." (status.base_domain) } "." } (notices(Tone::Neutral, no_https)) }))
            (address_card(dashboard.as_ref(), &status.base_domain))
        }
        (acme_card(&acme))
        (card("Host names").action(html! { @if has_failed { (Form::new(Endpoint::RetryOrders, "/https/retry", "Try again now")) } }).show(names))
        (certificate_card(&certificates))
    }))
}

fn address_card(dashboard: Option<&Dashboard>, base_domain: &str) -> Markup {
    let set = Form::new(Endpoint::SetDashboard, "/https/dashboard", "Set the address").fields([
        Field::text("address", "Address")
            .maybe(dashboard.map(|now| now.url.trim_start_matches("https://")))
            .hint(format!("As in `pontoon.{base_domain}`. Add the port unless browsers reach HTTPS at 443."))
            .required()
            .wide(),
        Field::switch("behind_proxy", "A proxy in front of the balancers has the certificate", false),
    ]);
    let heading = card("Dashboard address").action(
        set.dialog("Balancers then serve the dashboard, the API and git there. An earlier address stops working."),
    );
    let Some(dashboard) = dashboard else {
        return heading.show(html! { p { "It has none. With one, it survives the loss of a controller." } });
    };
    let off = Form::new(Endpoint::EndDashboard, "/https/dashboard/off", "Remove").subject("the address");
    let off = off
        .ask("Everybody who uses this address is cut off, perhaps you, too. `pontoon dashboard --direct` still works.");
    heading.action(off).show(html! {
        p { (ui::web_link(&dashboard.url)) " " @if !dashboard.has_certificate { (badge(Tone::Warning, "no certificate")) } }
        (notices(Tone::Bad, &dashboard.certificate_error))
    })
}

fn acme_card(acme: &Acme) -> Markup {
    let form = Form::new(Endpoint::SetAcme, "/https/acme", if acme.on { "Save" } else { "Turn on HTTPS" }).fields([
        Field::email("email", "Contact e-mail").maybe(acme.email.as_ref()),
        Field::switch("agree_tos", "I accept the terms of service of the certificate authority", acme.on).required(),
    ]);
    let form = form.more([
        Field::text("directory", "ACME directory").maybe(acme.directory.as_ref()).hint("Empty: Let's Encrypt.").wide(),
        Field::text("except", "Names without a certificate").value(joined(&acme.except)).wide(),
        Field::text("eab_kid", "External account: key id").maybe(acme.eab_kid.as_ref()),
        Field::secret("secret", "External account: HMAC key").hint("Enter it each time you save."),
        Field::area("root", "Root certificate of a private directory", 2).hint("As PEM. Enter it each time you save."),
    ]);
    let off = Form::new(Endpoint::EndAcme, "/https/acme/off", "Turn off").subject("automatic certificates");
    let state = match (acme.on, &acme.error, &acme.account) {
        (false, ..) => badge(Tone::Neutral, "off"),
        (_, Some(_), _) => badge(Tone::Bad, "failing"),
        (_, None, None) => badge(Tone::Busy, "registering"),
        (_, None, Some(_)) => badge(Tone::Good, "on"),
    };
    let off =
        html! { @if acme.on { (off.ask("Certificates are no longer renewed, so HTTPS breaks when they expire.")) } };
    let heading =
        card("Automatic certificates").about("From Let's Encrypt or another ACME authority, for the host names below.");
    heading.action(state).action(off).show(html! { (notices(Tone::Bad, &acme.error)) (form) })
}

fn certificate_card(certificates: &[Certificate]) -> Markup {
    let upload = Form::new(Endpoint::PutCertificate, "/https/certificates", "Upload a certificate");
    let upload = upload.fields([
        Field::area("chain", "Certificate and intermediates", 4).required(),
        Field::area("key", "Private key", 4).required(),
    ]);
    let list = List::new("certificates", certificates, |one| joined(&one.names))
        .or(Icon::Lock, "There are no certificates yet.");
    let list = list.table(&["Names", "Origin", "Expires", ""], |one| {
        let remove = Form::new(Endpoint::RemoveCertificate, "/https/certificates/remove", "Remove")
            .hidden("item", one.fingerprint)
            .subject(or_dash(one.names.first()));
        html! {
            th.prose scope="row" { (joined(&one.names)) }
            td { (text::word(one.origin)) }
            td { (time(one.ends)) }
            td { div.actions { (remove.ask("HTTPS fails for its names until they have another certificate.")) } }
        }
    });
    card("Certificates").action(upload.dialog("Both as PEM. A wildcard needs this.")).show(list)
}

async fn set_base_domain(form: Submitted) -> Answer<Done> {
    form.send(call::set_base_domain(&SetBaseDomain {
        base_domain: crate::typed::required("domain", form.domain("domain")?)?.to_string(),
    }))
    .await?;
    done(super::dns::PAGE, "Changed the base domain")
}

async fn set_acme(form: Submitted) -> Answer<Done> {
    let body = SetAcme {
        directory: form.text("directory"),
        email: form.text("email").unwrap_or_default(),
        agree_tos: crate::typed::required("agree_tos", form.is_on("agree_tos").then_some(true))?,
        authority: form.text("root"),
        eab_kid: form.text("eab_kid"),
        eab_hmac: form.text("secret"),
        except: form.words("except")?,
    };
    if body.authority.is_none() && form.send(call::show_acme()).await?.private_authority {
        form.confirm(notices(
            Tone::Warning,
            ["This removes the directory's root certificate. To keep it, enter it under More options."],
        ))?;
    }
    form.send(call::set_acme(&body)).await?;
    done(PAGE, "Saved; this page shows how the orders go")
}

async fn end_acme(form: Submitted) -> Answer<Done> {
    form.send(call::end_acme()).await?;
    done(PAGE, "Automatic certificates are off")
}

async fn retry(form: Submitted) -> Answer<Done> {
    form.send(call::retry_orders(&RetryOrders::default())).await?;
    done(PAGE, "Trying again")
}

async fn upload(form: Submitted) -> Answer<Done> {
    let stored =
        form.send(call::put_certificate(&PutCertificate { chain: form.get("chain")?, key: form.get("key")? })).await?;
    done(PAGE, format!("Uploaded the certificate. {}", stored.note.unwrap_or_default()))
}

async fn remove(form: Submitted) -> Answer<Done> {
    form.send(call::remove_certificate(&form.get("item")?)).await?;
    done(PAGE, "Removed the certificate")
}

async fn set_address(form: Submitted) -> Answer<Done> {
    form.send(call::set_dashboard(&SetDashboard {
        address: Some(form.get("address")?),
        behind_proxy: form.is_on("behind_proxy"),
    }))
    .await
    .about("address")?;
    done(PAGE, "Saved the address")
}

async fn end_address(form: Submitted) -> Answer<Done> {
    form.send(call::end_dashboard()).await?;
    done(PAGE, "Removed the address")
}
