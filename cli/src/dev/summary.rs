//! The summary that is printed once the cluster is up.

use std::io;
use std::path::Path;

use pontoon_api::App;
use pontoon_model::ProcessName;

use super::answers;
use super::current::Current;
use super::https::Https;
use super::provision::ClusterFiles;
use super::ready::Cluster;
use crate::output::{line, or_none};

/// The locations to print.
pub(super) struct Places<'a> {
    pub(super) context: &'a Current,
    pub(super) data_dir: &'a Path,
    pub(super) https: Option<&'a Https>,
}

/// Prints what runs, and where.
pub(super) fn print_cluster(
    cluster: &Cluster,
    files: &ClusterFiles,
    places: &Places<'_>,
    dashboard: &str,
) -> io::Result<()> {
    line(&describe(cluster, files, places, dashboard))
}

fn describe(cluster: &Cluster, files: &ClusterFiles, places: &Places<'_>, dashboard: &str) -> String {
    let status = &cluster.status;
    let mut runtimes: Vec<_> = cluster.hosts.iter().map(|host| host.runtime.as_str()).collect();
    runtimes.sort_unstable();
    runtimes.dedup();
    let runtime = runtimes.join(" and ");
    let listen: Vec<_> = files.listen.iter().map(|address| format!("port {}", address.port())).collect();
    let mut lines = vec![
        format!(
            "Pontoon {} is up: {} controllers ({} leads), {} hosts ({runtime}), {} balancers ({})",
            status.version,
            files.controllers.len(),
            or_none(status.leader.as_ref()),
            cluster.hosts.len(),
            files.balancers.len(),
            listen.join(", ")
        ),
        format!("  dashboard {dashboard} (works once, for ten minutes; `pontoon dashboard` prints a new link)"),
        format!("  REST      {}", files.context.url.join(", ")),
        format!("  context   {}", places.context),
        format!("  data      {}", places.data_dir.display()),
    ];
    if let Some(https) = places.https {
        let ports = https.addresses.map(|address| format!("port {}", address.port())).join(", ");
        lines.push(format!(
            "  HTTPS     {ports}: let your browser trust {} (valid only for names below localhost), or\n            \
             curl --cacert {0} https://APP.localhost:{}",
            https.certificate.display(),
            https.addresses[0].port()
        ));
    }
    for app in cluster.apps.iter().filter(|app| app.live.is_some()) {
        let url = app.urls.first().map_or("", String::as_str);
        let how = match answers::takes_traffic(app) {
            false => ", without web servos".to_owned(),
            true if cluster.starting.contains(&app.name) => format!(", starting: {url}"),
            true => format!(": {url}"),
        };
        lines.push(format!("  app       {} {}{how}", app.name, or_none(app.live)));
    }
    if runtimes == ["process"] {
        lines.push(
            "  servos run as processes, without isolation, which only works for source without a build step".into(),
        );
    }
    lines.join("\n")
}

/// Prints what to try next: commands for the deployed app, or how to deploy `source`.
pub(super) fn print_next(deployed: Option<&App>, source: Option<&Path>) -> io::Result<()> {
    let next: Vec<String> = match deployed {
        Some(app) => commands_for(app),
        None => vec![
            format!("pontoon deploy {}", source.unwrap_or(example()).display()),
            "pontoon status".into(),
            "pontoon host list".into(),
        ],
    };
    line(&format!(
        "\nTry next, in another terminal:\n  {}\n\nCtrl-C stops everything; the next `pontoon dev` brings it back.",
        next.join("\n  ")
    ))
}

/// An example app: that of the installed package, else that of the repository, else a placeholder.
fn example() -> &'static Path {
    let known = ["/usr/share/doc/pontoon/examples/guestbook", "examples/guestbook"].map(Path::new);
    known.into_iter().find(|path| path.is_dir()).unwrap_or(Path::new("path/to/your/app"))
}

/// Commands to try with an app; `curl` only if it has web servos.
fn commands_for(app: &App) -> Vec<String> {
    let name = &app.name;
    let url = app.urls.first().filter(|_| answers::takes_traffic(app)).map(|url| format!("curl {url}"));
    let web = ProcessName::web();
    let counts = match app.scale.keys().next() {
        Some(process) if !app.scale.contains_key(&web) => format!("{process}=3"),
        _ => "3".to_owned(),
    };
    let verbs = [format!("ps --app {name}"), format!("scale {counts} --app {name}"), format!("logs -f --app {name}")];
    url.into_iter().chain(verbs.map(|verb| format!("pontoon {verb}"))).collect()
}
