//! `pontoon http` and `pontoon maintenance`: an app's traffic settings.

use std::collections::BTreeSet;
use std::fs::File;

use anyhow::Context as _;
use clap::{Args, Subcommand, ValueEnum};
use pontoon_api::call;
use pontoon_api::traffic::edge::{ChangeTraffic, Traffic};
use pontoon_model::{AppName, CollectMap, MemoryBytes};
use serde_json::{Value, json};

use super::{access, routes};
use crate::args::{AppArg, Format};
use crate::error::Usage;
use crate::output::{self, table};
use crate::session::{Session, app_of};
use crate::small_file;
use crate::verb::observability::requests;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show an app's traffic settings and their defaults
    Show {
        /// Name of the app
        app: AppName,
    },
    /// Change an app's traffic settings
    #[command(after_help = "\
Settings: affinity, compress, retry_unsafe, http2, allow_http, https_only, own_failover, maintenance (on or off);
hold, slow_start, first_byte, idle, hsts (times like 10s); body, head (sizes like 10MiB);
rate, servo_requests (numbers); retry_statuses (like 502,503);
error_page, maintenance_page (HTML, or @FILE). NAME= resets a setting to its default.")]
    Set(SetArgs),
    /// Require a password, or a sign-in as a member of the project
    #[command(subcommand)]
    Auth(access::Verb),
    /// List all routes: host names, the servos behind them, and their load
    Routes,
    /// Show an app's request rate, response statuses and latency
    Stats(requests::RequestsArgs),
    /// Stream an app's access log, until Ctrl-C
    Tail(requests::TailArgs),
}

/// Arguments of `http set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Name of the app
    pub app: AppName,
    /// Settings to change
    #[arg(required = true, value_name = "NAME=VALUE")]
    pub settings: Vec<String>,
}

#[derive(Debug, Args)]
pub struct MaintenanceArgs {
    /// With `on`, every request gets the maintenance page
    pub state: Switch,
    #[command(flatten)]
    pub app: AppArg,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs)]
pub enum Switch {
    On,
    Off,
}

/// The type of a setting, which tells how its value is written.
#[derive(Debug, Clone, Copy)]
enum Kind {
    Switch,
    Millis,
    Seconds,
    Bytes,
    Number,
    Statuses,
    Page,
}

/// Name on the command line, field in the API, type.
const SETTINGS: &[(&str, &str, Kind)] = &[
    ("affinity", "affinity", Kind::Switch),
    ("compress", "compress", Kind::Switch),
    ("retry_unsafe", "retry_unsafe", Kind::Switch),
    ("retry_statuses", "retry_statuses", Kind::Statuses),
    ("hold", "hold_ms", Kind::Millis),
    ("servo_requests", "servo_requests", Kind::Number),
    ("slow_start", "slow_start_ms", Kind::Millis),
    ("body", "body_bytes", Kind::Bytes),
    ("head", "head_bytes", Kind::Bytes),
    ("first_byte", "first_byte_ms", Kind::Millis),
    ("idle", "idle_ms", Kind::Millis),
    ("http2", "http2", Kind::Switch),
    ("rate", "rate", Kind::Number),
    ("allow_http", "allow_http", Kind::Switch),
    ("https_only", "https_only", Kind::Switch),
    ("own_failover", "own_failover", Kind::Switch),
    ("hsts", "hsts_seconds", Kind::Seconds),
    ("maintenance", "maintenance", Kind::Switch),
    ("maintenance_page", "maintenance_page", Kind::Page),
    ("error_page", "error_page", Kind::Page),
];

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Auth(verb) => access::run(session, verb).await,
        Verb::Routes => routes::run(session).await,
        Verb::Stats(args) => requests::show(session, &args).await,
        Verb::Tail(args) => requests::tail(session, &args).await,
        Verb::Show { app } => {
            let traffic = session.client.send(call::show_traffic(&app)).await?;
            Ok(output::print(session.format, &traffic, show)?)
        }
        Verb::Set(SetArgs { app, settings }) => {
            Usage::unless_once(settings.iter().map(|text| text.split('=').next().unwrap_or_default()))?;
            let change = settings.iter().map(|text| parse(text)).try_collect_map()?;
            let changed = session.client.send(call::change_traffic(&app, &change)).await?;
            output::print(session.format, &changed, |_| format!("changed the traffic settings of {app}"))?;
            if session.format == Format::Table && change.get("https_only") == Some(&json!(true)) {
                warn_of_missing_certificates(session, &app).await;
            }
            if change.get("https_only") == Some(&json!(false)) && !change.contains_key("allow_http") {
                output::note("names with a certificate redirect to HTTPS all the same, unless you set allow_http=on");
            }
            Ok(())
        }
    }
}

/// With `https_only`, a domain without a certificate cannot be reached. A token for one app may not list certificates;
/// then there is no warning.
async fn warn_of_missing_certificates(session: &Session, app: &AppName) {
    let (Ok(app), Ok(certificates)) =
        (session.client.send(call::show_app(app)).await, session.client.send(call::list_certificates()).await)
    else {
        return;
    };
    let names: Vec<_> = certificates.iter().flat_map(|one| &one.names).map(String::as_str).collect();
    let without = without_certificate(&app.domains, &names);
    if !without.is_empty() {
        output::note(&format!(
            "warning: there is no certificate for {}, so browsers refuse it over HTTPS. Order certificates with `pontoon acme set`, or \
             upload one with `pontoon cert create`; neither is needed if a proxy in front terminates TLS and the balancers have it in `trusted_proxies`",
            without.into_iter().collect::<Vec<_>>().join(", ")
        ));
    }
}

/// The hosts of `domains` that none of the certificate names in `names` covers.
fn without_certificate<'d>(domains: &'d [String], names: &[&str]) -> BTreeSet<&'d str> {
    let is_covered = |host: &str| {
        let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        names.iter().any(|name| name.eq_ignore_ascii_case(host) || wildcard.as_ref().is_some_and(|one| one == name))
    };
    let hosts = domains.iter().map(|domain| domain.split('/').next().unwrap_or(domain));
    hosts.filter(|host| !is_covered(host)).collect()
}

/// `pontoon maintenance`.
pub async fn maintenance(session: &Session, args: MaintenanceArgs) -> anyhow::Result<()> {
    let (app, on) = (app_of(&args.app)?, args.state == Switch::On);
    let change = ChangeTraffic::from([("maintenance".to_owned(), json!(on))]);
    let changed = session.client.send(call::change_traffic(&app, &change)).await?;
    let message = match on {
        true => format!("{app} is in maintenance mode; `pontoon maintenance off --app {app}` turns it off"),
        false => format!("{app} is not in maintenance mode"),
    };
    Ok(output::print(session.format, &changed, |_| message)?)
}

fn parse(text: &str) -> anyhow::Result<(String, Value)> {
    let usage = |why: String| anyhow::Error::from(Usage(why));
    let (name, value) = text
        .split_once('=')
        .ok_or_else(|| usage(format!("{text:?} is not a setting; write NAME=VALUE, for example affinity=on")))?;
    let Some((_, field, kind)) = SETTINGS.iter().find(|setting| setting.0 == name) else {
        let known: Vec<_> = SETTINGS.iter().map(|setting| setting.0).collect();
        return Err(usage(format!("{name:?} is not a setting; valid settings: {}", known.join(", "))));
    };
    if value.is_empty() {
        return Ok(((*field).to_owned(), Value::Null));
    }
    if let (Kind::Page, Some(path)) = (kind, value.strip_prefix('@')) {
        return Ok(((*field).to_owned(), json!(page(name, path)?)));
    }
    let read = kind.read(value).map_err(|why| usage(format!("{name}: {why}")))?;
    in_range(name, field, *kind, &read).map_err(|why| usage(format!("{text}: {why}")))?;
    Ok(((*field).to_owned(), read))
}

/// Reads the file with the HTML for the setting `name`.
fn page(name: &str, path: &str) -> anyhow::Result<String> {
    let cannot_read = || format!("cannot read {path} for {name}");
    let most = pontoon_model::Traffic::MOST_PAGE_BYTES as u64;
    // The same message as the API's, without uploading the whole file first.
    let too_long = |length: String| Usage(format!("{name} has {length} bytes; the limit is {most}"));
    let file = File::open(path).with_context(cannot_read)?;
    let metadata = file.metadata().with_context(cannot_read)?;
    if metadata.is_file() && metadata.len() > most {
        return Err(too_long(metadata.len().to_string()).into());
    }
    let text = small_file::read_from(file, most).with_context(cannot_read)?;
    Ok(text.ok_or_else(|| too_long(format!("more than {most}")))?)
}

/// Checks a value here, so that the error has the setting's name and unit as typed, not those of the API.
fn in_range(name: &str, field: &str, kind: Kind, value: &Value) -> Result<(), String> {
    let mut settings = serde_json::to_value(pontoon_model::Traffic::default()).map_err(|error| error.to_string())?;
    settings[field] = value.clone();
    let settings: pontoon_model::Traffic =
        serde_json::from_value(settings).map_err(|_| format!("{name} is out of range"))?;
    let unit = match kind {
        Kind::Millis => " milliseconds",
        Kind::Seconds => " seconds",
        Kind::Bytes => " bytes",
        Kind::Switch | Kind::Number | Kind::Statuses | Kind::Page => "",
    };
    settings.check().map_err(|why| why.replacen(field, name, 1) + unit)
}

impl Kind {
    fn read(self, text: &str) -> Result<Value, String> {
        let number = |text: &str| text.parse::<u64>().map_err(|_| format!("{text:?} is not a number"));
        Ok(match self {
            Self::Switch => match text {
                "on" | "true" | "yes" => json!(true),
                "off" | "false" | "no" => json!(false),
                _ => return Err(format!("{text:?} is neither on nor off")),
            },
            Self::Millis => json!(millis(text)?),
            Self::Seconds => json!(millis(text)? / 1000),
            Self::Bytes => {
                let size = text.parse::<MemoryBytes>();
                json!(size.map_err(|_| format!("{text:?} is not a size; write for example 64K or 10MiB"))?.0)
            }
            Self::Number => json!(number(text)?),
            Self::Statuses => json!(text.split(',').map(|one| number(one.trim())).collect::<Result<Vec<_>, _>>()?),
            Self::Page => json!(text),
        })
    }

    /// The inverse of [`Kind::read`].
    fn write(self, value: &Value) -> String {
        let number = value.as_u64().unwrap_or_default();
        match (self, value) {
            (Self::Switch, _) => if value.as_bool() == Some(true) { "on" } else { "off" }.to_owned(),
            (Self::Millis, _) if number.is_multiple_of(1000) => format!("{}s", number / 1000),
            (Self::Millis, _) => format!("{number}ms"),
            (Self::Seconds, _) => format!("{number}s"),
            (Self::Bytes, _) => match number {
                n if n > 0 && n.is_multiple_of(1024 * 1024) => format!("{}MiB", n / 1024 / 1024),
                n if n > 0 && n.is_multiple_of(1024) => format!("{}KiB", n / 1024),
                n => n.to_string(),
            },
            (Self::Statuses, Value::Array(all)) => all.iter().map(Value::to_string).collect::<Vec<_>>().join(","),
            (Self::Page, Value::String(page)) if page.is_empty() => "built-in".to_owned(),
            (Self::Page, Value::String(page)) => format!("{} bytes", page.len()),
            (_, value) => value.to_string(),
        }
    }
}

fn millis(text: &str) -> Result<u64, String> {
    let time = humantime::parse_duration(text).ok().filter(|time| time.subsec_nanos() % 1_000_000 == 0);
    let time = time.ok_or_else(|| format!("{text:?} is not a duration; write for example 500ms or 10s"))?;
    u64::try_from(time.as_millis()).map_err(|_| format!("{text:?} is too long a duration"))
}

fn show(traffic: &Traffic) -> String {
    let fields = |settings: &pontoon_model::Traffic| settings.fields().unwrap_or_default();
    let (now, defaults) = (fields(&traffic.settings), fields(&pontoon_model::Traffic::default()));
    let rows = SETTINGS
        .iter()
        .map(|(name, field, kind)| [(*name).to_owned(), kind.write(&now[*field]), kind.write(&defaults[*field])]);
    table(["SETTING", "VALUE", "DEFAULT"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_covers_one_label() {
        let domains = ["shop.example.org", "a.shop.example.org", "*.example.org", "other.org", "other.org/shop"]
            .map(str::to_owned);
        assert_eq!(without_certificate(&domains, &["*.example.org"]), ["a.shop.example.org", "other.org"].into());
        assert_eq!(without_certificate(&domains[..1], &["Shop.Example.org"]), [].into());
    }

    #[test]
    fn a_value_out_of_range_is_reported_as_it_was_typed() {
        for (typed, says) in [
            ("hold=61s", "hold=61s: hold is 61000; it must be from 0 to 60000 milliseconds"),
            ("head=10", "head=10: head is 10; it must be from 1024 to 32768 bytes"),
            ("retry_statuses=404", "retry_statuses is 404; it must be from 500 to 599"),
            ("rate=5000000000", "rate is out of range"),
        ] {
            let error = parse(typed).unwrap_err().to_string();
            assert!(error.contains(says), "{error}");
        }
        parse("hold=60s").unwrap();
    }

    #[test]
    fn a_page_that_is_too_long_is_not_read() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("page.html");
        let typed = |name: &str| parse(&format!("{name}=@{}", path.display()));
        for (name, bytes) in [("maintenance_page", 70_000_u64), ("error_page", 1 << 40)] {
            File::create(&path).unwrap().set_len(bytes).unwrap();
            let error = typed(name).unwrap_err();
            assert_eq!(error.to_string(), format!("{name} has {bytes} bytes; the limit is 65536"));
            assert!(error.is::<Usage>());
        }
        File::create(&path).unwrap().set_len(65_536).unwrap();
        assert_eq!(typed("error_page").unwrap().1, json!("\0".repeat(65_536)));
        let error = parse("error_page=@/dev/zero").unwrap_err().to_string();
        assert_eq!(error, "error_page has more than 65536 bytes; the limit is 65536");
    }

    #[test]
    fn every_setting_can_be_shown_and_parsed_back() {
        let defaults = pontoon_model::Traffic::default().fields().unwrap();
        let mut fields: Vec<_> = SETTINGS.iter().map(|setting| setting.1).collect();
        fields.sort_unstable();
        let mut known: Vec<_> = defaults.as_object().unwrap().keys().collect();
        known.sort_unstable();
        assert_eq!(fields, known);
        for (name, field, kind) in SETTINGS.iter().filter(|setting| !matches!(setting.2, Kind::Page | Kind::Statuses)) {
            let shown = kind.write(&defaults[*field]);
            assert_eq!(parse(&format!("{name}={shown}")).unwrap(), ((*field).to_owned(), defaults[*field].clone()));
        }
    }

    #[test]
    fn settings_are_read_as_people_write_them() {
        for (text, field, value) in [
            ("affinity=on", "affinity", json!(true)),
            ("hold=10s", "hold_ms", json!(10_000)),
            ("hold=250ms", "hold_ms", json!(250)),
            ("body=10MiB", "body_bytes", json!(10 * 1024 * 1024)),
            ("hsts=365d", "hsts_seconds", json!(31_536_000)),
            ("rate=20", "rate", json!(20)),
            ("retry_statuses=502,503", "retry_statuses", json!([502, 503])),
            ("error_page=<h1>no</h1>", "error_page", json!("<h1>no</h1>")),
            ("rate=", "rate", Value::Null),
        ] {
            assert_eq!(parse(text).unwrap(), (field.to_owned(), value), "{text}");
        }
        for (bad, part) in [
            ("affinity", "write NAME=VALUE"),
            ("colour=red", "valid settings: affinity"),
            ("affinity=maybe", "neither on nor off"),
            ("hold=long", "not a duration"),
            ("body=big", "not a size"),
            ("rate=-1", "not a number"),
        ] {
            let error = parse(bad).unwrap_err();
            assert!(error.is::<Usage>() && error.to_string().contains(part), "{bad}: {error}");
        }
    }
}
