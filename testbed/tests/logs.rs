//! The output of servos that are gone, and a log drain whose receiver goes away and returns.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc;
use std::thread;

use anyhow::{Context, Result, ensure};
use pontoon_api::call;
use pontoon_api::observability::logs::LogFilter;
use pontoon_api::query::LogQuery;
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::rsyslog::Rsyslog;
use pontoon_testbed::skip::{self, python_or_skip};
use pontoon_testbed::{Cluster, Options, api, app, until};

const APP: &str = "procfile-hello";

fn serving() -> Result<Cluster> {
    let cluster = Cluster::start(Options::process())?;
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;
    cluster.until_routed(APP, 1)?;
    Ok(cluster)
}

#[test]
fn a_log_drain_gets_output_and_requests_and_what_it_missed() -> Result<()> {
    if !skip::syslog_or_skip("a log drain to rsyslog") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::process())?;
    let mut receiver = Rsyslog::start()?;
    let url = format!("syslog://{}", receiver.address);
    for (wrong, why) in [("127.0.0.1:514", "must begin with"), ("syslog://127.0.0.1", "needs a port")] {
        let refused = cluster.run(&["log-drain", "add", "logs", wrong])?.failed(1)?;
        ensure!(refused.contains(why), "{refused}");
    }
    let (data, file) = (r#"[logs@41058 token="s3cret"]"#, tempfile::NamedTempFile::new()?);
    std::fs::write(&file, format!("{data}\n"))?;
    let file = file.path().to_str().context("path")?;
    cluster.run(&["log-drain", "add", "logs", &url, "--requests", "--structured-data-file", file])?.ok()?;
    cluster.run(&["deploy", app::example(APP).to_str().context("path")?])?.ok()?;
    cluster.until_routed(APP, 1)?;
    receiver.until_has(&[&format!("{APP}|web.s"), &format!("|{data}|"), "istening"])?;
    let get = |path: &str| cluster.get(0, &format!("{APP}.localhost"), path);
    until("a request at the receiver", PATIENCE, || {
        get("/?first")?;
        receiver.has(&["|balancer|", "method=GET host=procfile-hello.localhost path=\"/?first\" status=200"])
    })?;

    receiver.kill()?;
    get("/?second")?;
    until("a failure in the list", PATIENCE, || {
        let drains = cluster.json(&["log-drain", "list"])?;
        ensure!(drains[0]["error"].as_str().is_some_and(|why| why.contains("refused")), "{drains}");
        Ok(())
    })?;
    cluster.until_problem("log drain logs cannot deliver logs")?;
    get("/?third")?;
    receiver.restart()?;
    receiver.until_has(&["path=\"/?second\""])?;
    receiver.until_has(&["path=\"/?third\""])?;
    until("no failure in the list", PATIENCE, || {
        let drains = cluster.json(&["log-drain", "list"])?;
        ensure!(drains[0]["error"].is_null() && drains[0]["dropped"] == 0, "{drains}");
        ensure!(drains[0]["url"] == *url && !drains.to_string().contains("s3cret"), "{drains}");
        Ok(())
    })
}

#[test]
fn the_output_of_servos_that_are_gone_is_found() -> Result<()> {
    let cluster = serving()?;
    let before = cluster.json(&["ps", "--app", APP])?;
    let old = before[0]["id"].as_u64().context("a servo")?;
    cluster.run(&["restart", "--app", APP])?.ok()?;
    until("another servo", PATIENCE, || {
        let servos = cluster.json(&["ps", "--app", APP])?;
        let ids: Vec<_> = servos.as_array().into_iter().flatten().map(|servo| servo["id"].as_u64()).collect();
        ensure!(ids.len() == 1 && ids[0] != Some(old), "{servos}");
        Ok(())
    })?;
    let source = format!("web.s{old} | ");
    let now = cluster.run(&["logs", "--app", APP])?.ok()?;
    ensure!(!now.contains(&source), "{now}");
    // It stops once no balancer sends it requests any more.
    until("the output of the old servo", PATIENCE, || {
        let found = cluster.run(&["logs", "--app", APP, "--servo", &format!("s{old}")])?.ok()?;
        let is_found = found.contains("stopped") && found.lines().all(|line| line.starts_with(&source));
        ensure!(is_found, "it has {found:?}");
        Ok(())
    })?;
    let found = cluster.run(&["logs", "--app", APP, "--grep", "LISTENING"])?.ok()?;
    ensure!(found.lines().count() == 2 && found.contains(&source), "{found}");

    // The CLI filters again, so ask the controller itself.
    let sent = |filter: LogFilter, follow: bool| {
        let logs = call::app_logs(&APP.parse()?, &LogQuery { past: true, follow, tail: None });
        api::send(cluster.rest(0), cluster.token(), logs.filter(&filter))
    };
    let listening = LogFilter { text: Some("LISTENING".into()), ..LogFilter::default() };
    let until_1970 = LogFilter { until: Some(1), ..LogFilter::default() };
    let of_old = LogFilter { servo: Some(format!("s{old}")), ..listening.clone() };
    for (filter, count) in [(listening, 2), (of_old, 1), (until_1970.clone(), 0)] {
        let (status, lines) = sent(filter.clone(), false)?;
        ensure!(status == 200 && lines.lines().count() == count, "{filter:?}: {status} {lines}");
    }
    ensure!(sent(until_1970, true)?.0 == 400, "`until` and `follow` exclude each other");

    // The servo of the destroyed app prints its last line about when the new app is created.
    let last = cluster.json(&["ps", "--app", APP])?[0]["id"].as_u64().context("a servo")?;
    cluster.run(&["app", "remove", APP, "--yes"])?.ok()?;
    cluster.run(&["app", "create", APP])?.ok()?;
    until("its host to keep the output", PATIENCE, || {
        let folders = cluster.agent_data().into_iter().flat_map(|data| std::fs::read_dir(data.join("logs").join(APP)));
        let names: Vec<_> = folders.flatten().flatten().map(|file| file.file_name()).collect();
        ensure!(names.iter().any(|name| name.to_string_lossy().ends_with(&format!(".s{last}.log.zst"))), "{names:?}");
        Ok(())
    })?;
    let inherited = cluster.run(&["logs", "--app", APP, "--since", "1h"])?.ok()?;
    ensure!(inherited.is_empty(), "a new app has the output of a destroyed one: {inherited}");
    Ok(())
}

/// Prints 600,000 numbered lines, 100,000 a second at most, while `/flood` is being answered.
const FLOOD: &str = r#"
import http.server, os, time

class Flood(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/flood":
            for first in range(1, 600_000, 1000):
                print("\n".join(f"{'.' * 60} line {n}" for n in range(first, first + 1000)), flush=True)
                time.sleep(0.01)
        self.send_response(200)
        self.end_headers()

    def log_message(self, *args):
        pass

print("line 0", flush=True)
http.server.ThreadingHTTPServer(("0.0.0.0", int(os.environ["PORT"])), Flood).serve_forever()
"#;

#[test]
fn a_reader_that_falls_behind_blocks_nothing_and_is_told_of_each_gap() -> Result<()> {
    if !python_or_skip("a flood of log lines") {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    let files = [
        ("Procfile", "web: python3 flood.py\n"),
        ("requirements.txt", ""),
        ("flood.py", FLOOD),
        ("pontoon.toml", "name = \"flood\"\n"),
    ];
    cluster.run(&["deploy", &app::write(folder.path(), "flood", &files)?.to_string_lossy()])?.ok()?;
    let mut reader = cluster.command(&["logs", "-f", "--app", "flood"])?.stdout(Stdio::piped()).spawn()?;
    let output = BufReader::new(reader.stdout.take().context("its output")?);
    // A thread, so that the wait for a line has a limit. It reads only as fast as lines are taken.
    let (sender, lines) = mpsc::sync_channel(1_000);
    thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    let read = || {
        ensure!(lines.recv_timeout(PATIENCE).context("a first line")?.ends_with("line 0"));
        // Nothing is read meanwhile, as with `pontoon logs -f | less`.
        ensure!(cluster.get(0, "flood.localhost", "/flood")?.0 == 200);
        cluster.run(&["exec", "--app", "flood", "sleep 5"])?.ok()?;
        let status = cluster.json(&["status"])?;
        ensure!(status["hosts_up"] == status["hosts"], "{status}");

        let (mut last, mut is_announced, mut gaps) = (0, false, 0);
        while last < 600_000 {
            let line = lines.recv_timeout(PATIENCE).with_context(|| format!("a line after {last}"))?;
            if line.contains("[pontoon] output is missing here") {
                (is_announced, gaps) = (true, gaps + 1);
                continue;
            }
            let number: u32 = line.rsplit(' ').next().unwrap_or_default().parse().context(line.clone())?;
            ensure!(number == last + 1 || (is_announced && number > last), "line {number} follows line {last}");
            (last, is_announced) = (number, false);
        }
        ensure!(gaps > 0, "the flood was too small to overrun the log");
        Ok(())
    };
    let result = read();
    reader.kill()?;
    reader.wait()?;
    result
}
