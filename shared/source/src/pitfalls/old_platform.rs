//! Settings that depend on the variables or the host name that another platform gives every app.

use pontoon_api::manifest::Manifest;

use crate::inspect::Inspection;
use crate::note::Note;

/// A variable, its platform, and what happens without it.
const VARIABLES: [(&str, &str, &str); 8] = [
    (
        "DYNO",
        "Heroku",
        "may use its settings for development unless you set that: `pontoon env set DYNO=web.1`. It may then insist on HTTPS",
    ),
    (
        "FLY_APP_NAME",
        "Fly",
        "may answer only at fly.dev; if it answers 400, add its new domain to the allowed hosts in that file",
    ),
    (
        "RENDER",
        "Render",
        "may use its settings for development, such as DEBUG, unless you set that: `pontoon env set RENDER=true`",
    ),
    ("RENDER_EXTERNAL_HOSTNAME", "Render", SET_DOMAIN),
    (
        "RENDER_EXTERNAL_URL",
        "Render",
        "may link to another address unless you set that to the app's URL with `pontoon env set`",
    ),
    ("RAILWAY_PUBLIC_DOMAIN", "Railway", SET_DOMAIN),
    ("RAILWAY_STATIC_URL", "Railway", SET_DOMAIN),
    (
        "RAILWAY_ENVIRONMENT",
        "Railway",
        "may use its settings for development unless you set that: `pontoon env set RAILWAY_ENVIRONMENT=production`",
    ),
];
const SET_DOMAIN: &str = "may answer 400 unless you set that to the app's domain with `pontoon env set`";
const DOMAINS: [&str; 4] = [".fly.dev", ".onrender.com", ".herokuapp.com", ".up.railway.app"];
/// Of the files in which frameworks have their settings.
const CODE: [&str; 5] = [".py", ".rb", ".exs", ".js", ".ts"];

pub(super) fn notes(files: &Inspection, manifest: &Manifest) -> Vec<Note> {
    let code = || files.texts().filter(|(path, _)| CODE.iter().any(|ending| path.ends_with(ending)));
    let (mut notes, mut noted_files) = (Vec::new(), Vec::new());
    for (variable, platform, advice) in VARIABLES {
        let spellings = [
            format!("\"{variable}\""),
            format!("'{variable}'"),
            format!("env.{variable} "),
            format!("env.{variable})"),
        ];
        let found = code().find(|(_, text)| spellings.iter().any(|spelling| text.contains(spelling)));
        if let Some((path, _)) = found.filter(|_| !manifest.env.contains_key(variable)) {
            noted_files.push(path);
            notes.push(Note::warning(format!("{path} looks for {platform}'s variable {variable}, and {advice}")));
        }
    }
    let domain_in = |text: &str| DOMAINS.into_iter().find(|domain| text.contains(domain)).map(|domain| &domain[1..]);
    for (name, variable) in &manifest.env {
        notes.extend(variable.value().and_then(domain_in).map(|domain| {
            Note::warning(format!(
                "{name} names a host at {domain}. If that is this app's old address, set the new one with `pontoon env set {name}=…`"
            ))
        }));
    }
    for (path, text) in code().filter(|(path, _)| !noted_files.contains(path)) {
        let mut lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let allowing = |line: &str| {
            ["ALLOWED_HOSTS", "TRUSTED_ORIGINS", "config.hosts", "check_origin"].iter().any(|key| line.contains(key))
        };
        notes.extend(lines.find_map(|line| domain_in(line).filter(|_| allowing(line))).map(|domain| {
            Note::warning(format!(
                "{path} allows requests for {domain}; add the app's new domain there, or it may answer 400 or 403"
            ))
        }));
    }
    notes
}
