//! Follows the advice that needs real machines or apps. The other problems are followed in `controller/server`.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use pontoon_api::actions::requests;
use pontoon_api::apps::findings::Findings;
use pontoon_api::problems::{Problem, ProblemKind};
use pontoon_api::states::FindingCode;
use pontoon_api::{Offer, Status};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::skip::{python_or_skip, root_or_skip};
use pontoon_testbed::{Cluster, Options, api, app, until};

fn problems(cluster: &Cluster) -> Result<Vec<Problem>> {
    Ok(serde_json::from_value::<Status>(cluster.json(&["status"])?)?.problem_details)
}

#[test]
fn the_machines_of_a_lost_site_are_removed_as_offered() -> Result<()> {
    let mut cluster = Cluster::start(Options::process())?;
    let folder = tempfile::tempdir()?;
    let source = app::write(folder.path(), "shop", &[("index.html", "open")])?;
    cluster.run(&["deploy", &source.to_string_lossy(), "--app", "shop", "--yes"])?.ok()?;
    cluster.until_bundles_everywhere("shop")?;
    for process in [&mut cluster.controllers[2], &mut cluster.agents[1], &mut cluster.balancers[1]] {
        process.kill()?;
    }
    for kind in [ProblemKind::BalancerDisconnected, ProblemKind::HostLost, ProblemKind::ControllerDown] {
        let offer = until(&format!("{kind} with an action"), PATIENCE, || {
            let all = problems(&cluster)?;
            let problem = all.iter().find(|problem| problem.kind == kind);
            problem.and_then(|problem| problem.actions.first().cloned()).with_context(|| format!("{all:?}"))
        })?;
        for request in requests(&offer.action) {
            until(&offer.command, PATIENCE, || {
                let (status, body) = api::send(cluster.rest(0), cluster.token(), request.clone())?;
                ensure!(status == 200, "{status}: {body}");
                Ok(())
            })?;
        }
        until(&format!("the end of {kind}"), PATIENCE, || {
            let left = problems(&cluster)?;
            ensure!(left.iter().all(|problem| problem.kind != kind), "{left:?}");
            Ok(())
        })?;
    }
    until("the app in the other site", PATIENCE, || {
        ensure!(cluster.get(0, "shop.localhost", "/")? == (200, "open".into()));
        Ok(())
    })
}

/// `/do/EXPRESSION` answers with the value of that expression.
const SERVER: &str = r#"
import http.server, os, pathlib, sqlite3, urllib.parse

class Shop(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/" and os.path.exists("no-home"):
            return self.send_error(404)
        if not self.path.startswith("/do/"):
            return super().do_GET()
        answer = str(eval(urllib.parse.unquote(self.path[4:]))).encode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(answer)

if os.path.exists("needs-variable"):
    os.environ[pathlib.Path("needs-variable").read_text()]
if os.path.exists("needs-table"):
    sqlite3.connect("/tmp/shop.db").execute("SELECT * FROM visits")
port = 3000 if os.path.exists("fixed-port") else int(os.environ["PORT"])
http.server.ThreadingHTTPServer(("0.0.0.0", port), Shop).serve_forever()
"#;

struct Case {
    code: FindingCode,
    /// Beside the server.
    file: (&'static str, &'static str),
    /// The request that shows the finding, if it takes one.
    cause: Option<&'static str>,
    /// The title of the action, and the value that a person supplies.
    action: (&'static str, &'static str),
    /// A path that is answered afterwards, with a part of its answer.
    effect: (&'static str, &'static str),
}

const NO_FILE: (&str, &str) = ("README", "");
const CREATE_TABLE: &str = concat!(
    r#"python3 -c 'import sqlite3; sqlite3.connect("/tmp/shop.db").execute("CREATE TABLE visits (a)")'"#,
    " && python3 server.py",
);

const CASES: &[Case] = &[
    Case {
        code: FindingCode::MissingVariable,
        file: NO_FILE,
        cause: Some("/do/os.environ['MAIL_KEY']"),
        action: ("Set MAIL_KEY", "a $key"),
        effect: ("/do/os.environ['MAIL_KEY']", "a $key"),
    },
    Case {
        code: FindingCode::MissingVariable,
        file: ("needs-variable", "API_KEY"),
        cause: None,
        action: ("Set API_KEY", "at start"),
        effect: ("/do/os.environ['API_KEY']", "at start"),
    },
    Case {
        code: FindingCode::MissingVariable,
        file: ("needs-variable", "REDIS_URL"),
        cause: None,
        action: ("Create the database", ""),
        effect: ("/do/os.environ['REDIS_URL']", "redis://"),
    },
    Case {
        code: FindingCode::MissingModule,
        file: NO_FILE,
        cause: Some("/do/__import__('local').name"),
        action: ("Set the build command", "echo name = 42 >local.py"),
        effect: ("/do/__import__('local').name", "42"),
    },
    Case {
        code: FindingCode::AssetsFail,
        file: ("index.html", "<script src=/a.js></script>"),
        cause: None,
        action: ("Set the build command", "echo built >a.js"),
        effect: ("/a.js", "built"),
    },
    Case {
        code: FindingCode::PageFails,
        file: ("no-home", ""),
        cause: None,
        action: ("Set the health check", "/do/1"),
        effect: ("/do/1", "1"),
    },
    Case {
        code: FindingCode::WrongAddress,
        file: ("fixed-port", ""),
        cause: None,
        action: ("Set the port", ""),
        effect: ("/do/1", "1"),
    },
    Case {
        code: FindingCode::MissingTable,
        file: ("needs-table", ""),
        cause: None,
        action: ("Set the start command", CREATE_TABLE),
        effect: ("/do/1", "1"),
    },
    Case {
        code: FindingCode::NoVolume,
        file: ("uploads/shipped", ""),
        cause: Some("/do/pathlib.Path('uploads/first').write_text('kept')"),
        action: ("Keep the written files", ""),
        effect: ("/uploads/first", "kept"),
    },
];

#[test]
fn each_finding_with_an_action_has_a_case() {
    // `controller/server` follows that one, since Docker does not report the memory of containers on every machine.
    let followed = BTreeSet::from_iter(CASES.iter().map(|case| &case.code).chain([&FindingCode::LowMemory]));
    assert_eq!(followed, BTreeSet::from_iter(FindingCode::WITH_ACTION));
}

/// Runs its command as a shell reads it, with `value` in the place of its placeholder.
fn paste(cluster: &Cluster, offer: &Offer, value: &str) -> Result<()> {
    let placeholder = offer.input.as_ref().and_then(|input| input.placeholder.as_ref());
    let filled = placeholder.map(|word| offer.command.replace(&format!("={word}"), "=\"$1\""));
    for command in filled.as_ref().unwrap_or(&offer.command).split(" && ") {
        let script = format!("printf '%s\\n' {command}");
        let words = std::process::Command::new("sh").args(["-c", &script, "sh", value]).output()?.stdout;
        cluster.run(&Vec::from_iter(str::from_utf8(&words)?.lines().skip(1)))?.ok()?;
    }
    Ok(())
}

fn follow(cluster: &Cluster, name: &str, case: &Case) -> Result<()> {
    let (folder, host) = (tempfile::tempdir()?, format!("{name}.localhost"));
    let manifest = "[health]\ntimeout = \"12s\"";
    let files = [("server.py", SERVER), ("requirements.txt", ""), ("pontoon.toml", manifest), case.file];
    let source = app::write(folder.path(), name, &[&files[..], &[("Procfile", "web: python3 server.py")]].concat())?;
    cluster.run(&["app", "create", name])?.ok()?;
    // Some of these deploys fail, and the finding then says why.
    cluster.run(&["deploy", &source.to_string_lossy(), "--app", name, "--no-database"])?;
    if let Some(path) = case.cause {
        // The server may not answer it.
        let _ = cluster.get(0, &host, path);
    }
    let findings =
        || anyhow::Ok(serde_json::from_value::<Findings>(cluster.json(&["finding", "list", "--app", name])?)?);
    let offer = until("the finding with its action", PATIENCE, || {
        let found = findings()?;
        let mut offers = found.findings.iter().filter(|one| one.code == case.code).flat_map(|one| &one.actions);
        offers.find(|offer| offer.title.starts_with(case.action.0)).cloned().with_context(|| format!("{found:?}"))
    })?;
    paste(cluster, &offer, case.action.1)?;
    until("the end of the finding", PATIENCE, || {
        let (found, (_, answer)) = (findings()?, cluster.get(0, &host, case.effect.0)?);
        ensure!(!found.pending && found.findings.iter().all(|one| one.code != case.code), "{found:?}");
        ensure!(answer.contains(case.effect.1), "{answer}");
        Ok(())
    })
}

#[test]
fn the_commands_of_findings_end_them_in_containers() -> Result<()> {
    if !python_or_skip("findings") || !root_or_skip("looking into containers") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    let failed = CASES.iter().enumerate().filter_map(|(number, case)| {
        follow(&cluster, &format!("shop{number}"), case).err().map(|error| format!("{}: {error:#}", case.code))
    });
    let failed = Vec::from_iter(failed);
    ensure!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}
