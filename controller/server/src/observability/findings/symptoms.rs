//! The words for what an agent has seen in a servo's sockets, pages and output.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;

use pontoon_api::apps::findings::Finding;
use pontoon_api::states::FindingCode as Code;
use pontoon_core::state::host_names::default_host;
use pontoon_core::traffic::certificates;
use pontoon_kit::shell::quoted;
use pontoon_model::{Advice, SettingKey, advice};
use pontoon_proto::observed::{OTHER_VERSIONS, Symptom};

use super::{Case, databases, finding};

const TRUST_THE_PROXY: &str = "Pontoon ends HTTPS before the app. Make the app trust the header X-Forwarded-Proto \
    (Django: SECURE_PROXY_SSL_HEADER, Flask: ProxyFix, Express: trust proxy), or set its public URL with https://";
const SERVE_WITH_DJANGO: &str = "Django needs the package whitenoise, a STATIC_ROOT, and \
    `MIDDLEWARE.insert(1, 'whitenoise.middleware.WhiteNoiseMiddleware')` in its settings";
const USE_OLDER_NODE: &str = "Node.js has removed it. Update the package that calls it. Until then, write \
    `runtime = \"node-20\"` under [build] in pontoon.toml, and deploy again";
/// The modules that SQLAlchemy loads for a URL that names no driver.
const DEFAULT_DRIVERS: [&str; 3] = ["psycopg", "psycopg2", "MySQLdb"];
const NAME_THE_DRIVER: &str = "SQLAlchemy loads it for a database URL that names no driver. If the app has another \
    driver, let it replace the URL's scheme with one such as postgresql+asyncpg:// or mysql+pymysql://. Otherwise add \
    the package to its dependencies for production, and deploy again";
const MOST_LISTED: usize = 4;

pub(super) fn findings(case: &Case<'_>, symptoms: &BTreeSet<Symptom>) -> Vec<Finding> {
    let names_a_folder = symptoms.iter().any(|symptom| matches!(symptom, Symptom::FolderRefused { .. }));
    let causes = symptoms.iter().filter(|symptom| !(names_a_folder && **symptom == Symptom::DatabaseFolderMissing));
    causes.filter_map(|symptom| describe(case, symptom)).chain(assets(case, symptoms)).collect()
}

fn describe(case: &Case<'_>, symptom: &Symptom) -> Option<Finding> {
    let https = |evidence| finding(Code::HttpsUnnoticed, "", evidence, TRUST_THE_PROXY);
    let missing = |code, kind, name: &str, fix: Advice| {
        finding(code, name, format!("its output says that the {kind} {name} is missing"), fix)
    };
    Some(match symptom {
        Symptom::ListensElsewhere { port, addresses } => wrong_address(case, *port, addresses),
        Symptom::PageFails { path, status } => page(case, path, *status),
        Symptom::InsecureUrl { .. } if !may_have_https(case) => return None,
        Symptom::RedirectLoop { path } => https(format!("over HTTPS, {path} redirects without end")),
        Symptom::InsecureUrl { url } => https(format!("over HTTPS, its first page uses {url}, which browsers block")),
        Symptom::OriginRefused => https("its output says that it has refused a form from an HTTPS page".into()),
        Symptom::InsistsOnHttps if may_have_https(case) => return None,
        Symptom::InsistsOnHttps => {
            let fix = "Give it a domain with `pontoon domain create`, and a certificate for that; on your own \
                       computer, start `pontoon dev --tls-port PORT`. Or turn that redirect off in the app's settings";
            finding(Code::PageFails, "https", "it sends visitors to HTTPS, but has no such address".into(), fix)
        }
        Symptom::LocalUrl { url } => {
            let set = case.command("env set NAME=URL");
            let fix = format!(
                "Give the app its public URL, in its settings or with {set}. Its host name is in $PONTOON_DOMAIN"
            );
            finding(Code::LocalUrl, "", format!("its first page leads to {url}, which visitors cannot reach"), fix)
        }
        Symptom::FileExposed { path } => {
            let fix = "Move the file out of the folder that is served. If the app does not need it, name it in \
                       .pontoonignore, or take it out of the archive if you deploy one. A PHP app can also refuse it \
                       in .htaccess. Change any password that it has. List what is meant as a download in the \
                       variable SERVE_DOWNLOADS";
            finding(Code::FileExposed, path, format!("every visitor can download {path}"), fix)
        }
        Symptom::LocalDatabase { port } => databases::on_localhost(case, *port)?,
        Symptom::MissingModule { name } if DEFAULT_DRIVERS.contains(&name.as_str()) && !case.attached.is_empty() => {
            missing(Code::MissingModule, "module", name, NAME_THE_DRIVER.into())
        }
        Symptom::MissingModule { name } => {
            let fix = advice!(
                "If it comes from a package, add that to the app's dependencies for production, and deploy again. If \
                 it is the app's own, check that no ignore file leaves it out, whether it must be copied from an \
                 example such as local.py.example, and what builds and starts the app: {} and {}",
                case.set(SettingKey::Build, None),
                case.set(SettingKey::Start, None)
            );
            missing(Code::MissingModule, "module", name, fix)
        }
        Symptom::MissingProgram { name } => {
            let fix = advice!(
                "Add it to the app's dependencies for production, or Debian's package to a file named Aptfile. Or \
                 change the command that calls it: {} or {}",
                case.set(SettingKey::Start, None),
                case.set(SettingKey::Release, None)
            );
            missing(Code::MissingModule, "program", name, fix)
        }
        Symptom::MissingTable { name } => {
            let evidence = format!("its output says that the table {name} is missing");
            finding(Code::MissingTable, "", evidence, databases::how_to_migrate(case))
        }
        Symptom::MissingVariable { name } if case.app.env.contains_key(name) => return None,
        Symptom::MissingVariable { name } => {
            let set = case.set_variable(name);
            let set = || advice!("Set it with {}", set);
            missing(Code::MissingVariable, "variable", name, databases::how_to_get(case, name).unwrap_or_else(set))
        }
        Symptom::DatabaseFolderMissing => {
            let fix = advice!(
                "Its folder is probably missing. Find that in the app's settings, and make it a volume: {}",
                case.add_volume(None)
            );
            finding(Code::NoVolume, "", "its output says that it cannot open its SQLite file".into(), fix)
        }
        Symptom::FolderRefused { path } if volume_with(case, path).is_none() => refused_folder(case, path),
        Symptom::FolderRefused { path } | Symptom::AccessRefused { path } => refused_access(case, path),
        Symptom::RemovedFromNode { name } => missing(Code::MissingModule, "function", name, USE_OLDER_NODE.into()),
        Symptom::OtherVersions { volume } => {
            let folder = format!("{volume}/{OTHER_VERSIONS}");
            let evidence =
                format!("earlier servos had other versions of some files in {volume}; these are in {folder}");
            let list = format!("`pontoon exec --app {} -- ls -lR {}`", case.app.name, quoted(&folder));
            let fix = format!("See them with {list}. Move those that you want into place, and delete that folder");
            finding(Code::OtherVersions, volume, evidence, fix)
        }
        Symptom::AssetMissing { .. } | Symptom::AssetOfWrongType { .. } | Symptom::Unknown => return None,
    })
}

/// A proxy in front of its own domain may provide that.
fn may_have_https(Case { state, app, .. }: &Case<'_>) -> bool {
    state.edge().domains_of(&app.name).next().is_some() || certificates::is_expected(state, &default_host(state, app))
}

fn refused_folder(case: &Case<'_>, path: &str) -> Finding {
    let fix = advice!("Make it a volume, which the app may write to: {}", case.add_volume(Some(path)));
    finding(Code::NoVolume, path, format!("its output says that it may not create the folder {path}"), fix)
}

/// The path of the volume that has `path`, in the newest release, which may not have gone live.
fn volume_with<'a>(case: &Case<'a>, path: &str) -> Option<&'a str> {
    let volumes = case.state.releases(&case.app.name).next_back()?.settings.volumes.values();
    volumes.map(|volume| volume.path.as_str()).find(|volume| Path::new(path).starts_with(volume))
}

fn refused_access(case: &Case<'_>, path: &str) -> Finding {
    let fix = match volume_with(case, path) {
        Some(volume) => format!(
            "In the volume at {volume}, it belongs to another user than the one that runs the app. Change its owner \
             with chown, in an entrypoint that begins as root, or run the app as that user"
        ),
        None => format!(
            "If the app keeps files there, make their folder a volume, which it may write to: {}. Otherwise give the \
             file to the app's user, in a Dockerfile with `COPY --chown` or `RUN chown`",
            case.command("settings set volume.NAME=FOLDER")
        ),
    };
    finding(Code::PermissionDenied, path, format!("its output says that it may not open or create {path}"), fix)
}

fn wrong_address(case: &Case<'_>, port: u16, addresses: &BTreeSet<SocketAddr>) -> Finding {
    let start =
        advice!("Make it listen on 0.0.0.0 and $PORT, in its code or with {}", case.set(SettingKey::Start, None));
    let fix = match addresses.iter().find(|address| !address.ip().is_loopback()) {
        Some(open) => {
            let port = case.set(SettingKey::Port, Some(&open.port().to_string()));
            start.and(advice!(". Or send requests there: {}", port))
        }
        None => start,
    };
    let own = listed(addresses.iter().map(ToString::to_string).collect());
    finding(Code::WrongAddress, "", format!("it listens on {own}, but requests arrive at 0.0.0.0:{port}"), fix)
}

fn page(case: &Case<'_>, path: &str, status: u16) -> Finding {
    let fix = match status {
        200 => {
            let fix = "Open that page, which says what the app lacks. If that is a database, create one with `pontoon \
                       db create`, and give the app's settings the values from `pontoon db url`";
            return finding(Code::PageFails, "200", format!("its first page, {path}, shows a fatal error"), fix);
        }
        400 => "Add the app's host name to those that it allows; it gets that name as $PONTOON_DOMAIN. Only requests \
                for its own domains reach it, so Django's settings can end with `ALLOWED_HOSTS = ['*']`"
            .into(),
        ..500 if case.state.live_release(&case.app.name).is_some_and(|live| live.health.path.is_some()) => {
            format!("Check with {} that the right program is built and started", case.command("settings list")).into()
        }
        ..500 => {
            let settings = case.command("settings list");
            advice!(
                "Check with {settings} that the right program is built and started. If the app has no page there, \
                 name one that it has: {}",
                case.set(SettingKey::Health, None)
            )
        }
        _ => format!("{} shows what the app says. A finding above may name the cause", case.command("logs")).into(),
    };
    finding(Code::PageFails, &status.to_string(), format!("its first page, {path}, answers {status}"), fix)
}

fn assets(case: &Case<'_>, symptoms: &BTreeSet<Symptom>) -> Option<Finding> {
    let failed = Vec::from_iter(symptoms.iter().filter_map(|symptom| match symptom {
        Symptom::AssetMissing { path, status } => Some(format!("{path} ({status})")),
        Symptom::AssetOfWrongType { path, content_type } => Some(format!("{path} (comes as {content_type:?})")),
        _ => None,
    }));
    if failed.is_empty() {
        return None;
    }
    let is_python = case.release().is_some_and(|release| release.language == pontoon_model::Language::Python);
    let hint = if is_python { SERVE_WITH_DJANGO } else { "A bundler needs / as its base" };
    let fix = advice!(
        "If a tool makes these files, run it in the build: {}. If they exist, make the app serve them there. {hint}",
        case.set(SettingKey::Build, None)
    );
    Some(finding(Code::AssetsFail, "", format!("its first page cannot load {}", listed(failed)), fix))
}

fn listed(items: Vec<String>) -> String {
    match items.split_at_checked(MOST_LISTED) {
        Some((first, others @ [_, ..])) => format!("{} and {} more", first.join(", "), others.len()),
        _ => items.join(", "),
    }
}
