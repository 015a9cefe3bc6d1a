//! How balancers treat an app's requests: maintenance, who gets in, and limits.

use std::time::Duration;

use pontoon_api::query::AppQuery;
use pontoon_api::traffic::edge::{Access, ChangeAccess, ChangeTraffic};
use pontoon_model::MemoryBytes;
use serde_json::{Value, json};

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/traffic", get(show).post(save)),
        ("/apps/{app}/maintenance", post(set_maintenance)),
        ("/apps/{app}/access", post(set_access)),
    ]
}

#[derive(Clone, Copy)]
enum Kind {
    Switch,
    /// With the milliseconds of its unit.
    Time(u64),
    Size,
    Number,
    Statuses,
    Html,
}

/// The field of the API, its type, label and hint.
type Setting = (&'static str, Kind, &'static str, &'static str);

const COMMON: [Setting; 6] = [
    ("allow_http", Kind::Switch, "Serve plain HTTP", "Otherwise names with a certificate redirect to HTTPS."),
    ("compress", Kind::Switch, "Compress text responses", ""),
    ("affinity", Kind::Switch, "Keep each browser on one servo", ""),
    ("rate", Kind::Number, "Requests per second and client", "0: no limit."),
    ("body_bytes", Kind::Size, "Largest request body", "As in 10M; 0: no limit."),
    ("first_byte_ms", Kind::Time(1), "Wait for a response", "As in 60s."),
];
const RARE: [Setting; 13] = [
    ("own_failover", Kind::Switch, "Its DNS or proxy fails over by itself", "Its names may then lead to one site."),
    ("https_only", Kind::Switch, "Also redirect names without a certificate", "For a proxy in front that has theirs."),
    ("hold_ms", Kind::Time(1), "Wait for a ready servo", ""),
    ("idle_ms", Kind::Time(1), "Idle timeout within a body", "0: none."),
    ("slow_start_ms", Kind::Time(1), "Slow start of new servos", "0: none."),
    ("hsts_seconds", Kind::Time(1_000), "HSTS", "For how long browsers refuse HTTP."),
    ("head_bytes", Kind::Size, "Largest request head", ""),
    ("servo_requests", Kind::Number, "Concurrent requests per servo", "For each balancer; 0: no limit."),
    ("retry_statuses", Kind::Statuses, "Retry after these statuses", "As in 502, 503."),
    ("retry_unsafe", Kind::Switch, "Also retry requests such as POST", "They may then be processed twice."),
    ("http2", Kind::Switch, "The app speaks HTTP/2 without TLS", "gRPC needs this."),
    ("maintenance_page", Kind::Html, "HTML of the maintenance page", "Empty: the built-in one."),
    ("error_page", Kind::Html, "HTML of the error page", "Empty: the built-in one."),
];

fn shown(kind: Kind, value: &Value) -> String {
    let number = value.as_u64().unwrap_or_default();
    match kind {
        Kind::Switch => if *value == true { "on" } else { "off" }.to_owned(),
        Kind::Time(unit) if (number * unit).is_multiple_of(1_000) => text::seconds(number * unit / 1_000),
        Kind::Time(_) => format!("{number}ms"),
        Kind::Size => text::exact_size(MemoryBytes(number)),
        Kind::Number => number.to_string(),
        Kind::Statuses => joined(value.as_array().into_iter().flatten()),
        Kind::Html => value.as_str().unwrap_or_default().to_owned(),
    }
}

fn field((name, kind, label, hint): Setting, all: &Value) -> Field {
    let field = match kind {
        Kind::Switch => return Field::switch(name, label, all[name] == true).hint(hint),
        Kind::Html => Field::area(name, label, 3),
        _ => Field::text(name, label),
    };
    field.value(shown(kind, &all[name])).hint(hint)
}

/// An empty field restores the default.
fn read(form: &Submitted, (name, kind, ..): Setting) -> Answer<(String, Value)> {
    let value = match kind {
        Kind::Switch => json!(form.is_on(name)),
        Kind::Time(unit) => json!(form.duration::<u32>(name, Duration::from_millis(unit))?),
        Kind::Size => json!(form.optional::<MemoryBytes>(name)?),
        Kind::Number => json!(form.number::<u32>(name)?),
        Kind::Statuses => json!(form.words::<u16, Vec<_>>(name)?),
        Kind::Html => json!(form.raw(name)),
    };
    Ok((name.to_owned(), value))
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let (traffic, access) = try_join!(api.send(call::show_traffic(&app)), api.send(call::show_access(&app)))?;
    let values = traffic.settings.fields().map_err(Failure::internal)?;
    let form = Form::new(Endpoint::ChangeTraffic, Tab::Traffic.of(&app), "Save the settings").version(traffic.version);
    let settings = html! {
        (form.fields(COMMON.map(|one| field(one, &values))).more(RARE.map(|one| field(one, &values))))
        @if !may(Endpoint::ChangeTraffic) { dl.facts { @for (name, kind, label, _) in COMMON { (fact(label, shown(kind, &values[name]))) } } }
    };
    let switch = |verb, on| {
        Form::new(Endpoint::ChangeTraffic, format!("/apps/{app}/maintenance"), verb)
            .subject("maintenance mode")
            .hidden("on", on)
    };
    let maintenance = html! {
        @if traffic.settings.maintenance { (badge(Tone::Warning, "on")) (switch("Turn off", false)) }
        @else { (badge(Tone::Neutral, "off")) (switch("Turn on", true).ask("No request reaches the app until you turn it off. Workers and cron jobs go on.")) }
    };
    Ok(Page::of_app(&app, Tab::Traffic).show(html! {
        (card("Maintenance mode").about("Every request gets the maintenance page.").action(maintenance).show(""))
        (card("Traffic settings").show(settings))
        (access_card(&app, &access))
    }))
}

fn access_card(app: &AppName, access: &Access) -> Markup {
    let form = Form::new(Endpoint::ChangeAccess, format!("/apps/{app}/access"), "Save access rules")
        .version(access.version)
        .fields([
            Field::switch("members", "Only members of its project get in", access.members)
                .hint("They sign in at the dashboard's address."),
            Field::text("user", "User for basic auth").maybe(access.user.as_ref()).hint("Empty: no password is asked."),
            Field::secret("password", "Password for basic auth").hint(if access.user.is_some() {
                "Empty: it stays as it is."
            } else {
                ""
            }),
            Field::text("allow_from", "Allowlist")
                .value(joined(&access.allow_from))
                .hint("Addresses and networks, as in 203.0.113.7, 10.0.0.0/8. Empty: every address."),
            Field::select("www", "Redirect", [("add", "To the name with www"), ("remove", "To the name without www")])
                .or_none("None")
                .maybe(access.www.map(text::word)),
        ]);
    let who = if access.members {
        "members only"
    } else if access.user.is_some() {
        "with a password"
    } else if !access.allow_from.is_empty() {
        "some addresses"
    } else {
        "public"
    };
    card("Access").action(badge(Tone::Neutral, who)).show(form)
}

async fn save(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let mut change = COMMON.into_iter().chain(RARE).map(|one| read(&form, one)).collect::<Answer<ChangeTraffic>>()?;
    change.extend(form.version(Endpoint::ChangeTraffic)?.map(|version| ("version".to_owned(), json!(version))));
    if form.is_on("https_only") && !form.send(call::show_traffic(&app)).await?.settings.https_only {
        let domains = form.send(call::list_domains(&AppQuery::of(&app))).await?;
        let without = domains
            .iter()
            .filter(|one| one.certificate.fingerprint.is_none())
            .map(|one| format!("{} has no certificate.", one.domain));
        form.confirm(html! { p { "Browsers will refuse each name of the app that has no certificate, also its default one." } (notices(Tone::Warning, without)) })?;
    }
    form.send(call::change_traffic(&app, &change)).await?;
    done(Tab::Traffic.of(&app), "Saved the traffic settings")
}

async fn set_maintenance(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let is_on = form.is_on("on");
    form.send(call::change_traffic(&app, &[("maintenance".to_owned(), json!(is_on))].into())).await?;
    done(Tab::Traffic.of(&app), if is_on { "Maintenance mode is on" } else { "Maintenance mode is off" })
}

async fn set_access(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let now = form.send(call::show_access(&app)).await?;
    let login = match (form.text("user"), form.raw("password")) {
        (user, "") if user == now.user => None,
        (None, "") => Some(None),
        (Some(_), "") => return Err(Failure::of_field("password", "A new user needs a password.")),
        (Some(user), password) if !user.contains(':') => Some(Some(format!("{user}:{password}"))),
        _ => return Err(Failure::of_field("user", "A password needs a user name, without a colon.")),
    };
    let change = ChangeAccess {
        version: form.version(Endpoint::ChangeAccess)?,
        www: Some(form.choice("www")?),
        login,
        members: Some(form.is_on("members")),
        allow_from: Some(form.words("allow_from")?),
    };
    form.send(call::change_access(&app, &change)).await?;
    done(Tab::Traffic.of(&app), "Saved the access")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn every_setting_has_a_field() {
        let all = pontoon_model::Traffic::default().fields().unwrap();
        let fields = super::COMMON.iter().chain(&super::RARE).map(|one| one.0).chain(["maintenance"]);
        assert_eq!(BTreeSet::from_iter(fields), all.as_object().unwrap().keys().map(String::as_str).collect());
    }
}
