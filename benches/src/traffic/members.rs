//! What sign-in in front of an app costs: the same requests to two equal apps of a real cluster, one of them only for members.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::{Cluster, Options, app};

use super::{EACH, OTHER_CORE, PROXY_CORE, word};
use crate::figure::{self, median};
use crate::usage;

const ROUNDS: usize = 9;
const NGINX: &str = "daemon off; master_process off; pid pid; events {} \
    http { access_log off; keepalive_requests 1000000; server { listen PORT; return 200 fine; } }";

fn output(program: &str, args: &[&str]) -> Result<String> {
    let done = Command::new(program).args(args).output().with_context(|| format!("{program} does not start"))?;
    ensure!(done.status.success(), "{program} {args:?}: {}", String::from_utf8_lossy(&done.stderr));
    Ok(String::from_utf8(done.stdout)?)
}

/// Signs in as a browser does, and returns the cookie.
fn sign_in(cluster: &Cluster, jar: &str, url: &str) -> Result<String> {
    let header = |name: &str, args: &[&str]| {
        let (format, body) = (format!("%header{{{name}}}"), format!("{jar}.body"));
        let fixed = [
            "-fsS",
            // A new cluster needs a moment to create the key for cookies.
            "--retry",
            "5",
            "-o",
            &body,
            "-b",
            jar,
            "-c",
            jar,
            "-HAccept: text/html",
            "-HSec-Fetch-Site: same-origin",
            "-w",
            &format,
        ];
        output("curl", &[&fixed, args].concat())
    };
    let direct = |url: String| {
        url.trim().replace(&format!("https://pontoon.localhost:{}", cluster.listen_tls[0].port()), cluster.rest(0))
    };
    let link = direct(cluster.run(&["user", "invite", "bench@example.org", "--role", "default=viewer"])?.ok()?);
    let (page, code) = link.split_once('?').context("no invitation")?;
    header("location", &[page, "-d", code, "-d", "password=boats+float+in+rows"])?;
    let ticket = header("refresh", &[&direct(header("location", &[url])?)])?;
    let cookie = header("set-cookie", &[ticket.trim_start_matches("0; url=")])?;
    Ok(format!("Cookie: theme=dark; {}", cookie.split_once(';').context("no cookie")?.0))
}

pub(crate) fn run() -> Result<()> {
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let web = format!(
        "web: sed s/PORT/$PORT/ template >$PORT.conf; exec taskset -c {OTHER_CORE} /usr/sbin/nginx -p . -c $PORT.conf"
    );
    let source = app::write(folder.path(), "nginx", &[("Procfile", &web), ("template", NGINX)])?;
    for app in ["open", "closed"] {
        cluster.run(&["app", "create", app])?.ok()?;
        cluster.run_in(Some(&source), &["deploy", "--app", app])?.ok()?;
        // One in each site, so that no request goes through the other balancer.
        cluster.run(&["scale", "2", "--app", app])?.ok()?;
    }
    cluster
        .run(&["dashboard", "on", &format!("pontoon.localhost:{}", cluster.listen_tls[0].port()), "--behind-proxy"])?
        .ok()?;
    cluster.run(&["http", "auth", "members", "on", "--app", "closed"])?.ok()?;
    let (address, pid) = (cluster.listen[0], cluster.balancers[0].pid().context("no balancer")?);
    let cookie = sign_in(
        &cluster,
        &folder.path().join("cookies").to_string_lossy(),
        &format!("http://closed.localhost:{}/", address.port()),
    )?;
    output("taskset", &["-apc", &PROXY_CORE.to_string(), &pid.to_string()])?;
    let cpu = || anyhow::Ok(usage::times_in(&std::fs::read_to_string(format!("/proc/{pid}/stat"))?)?.0);
    let mut rates = [Vec::new(), Vec::new()];
    for at in (0..ROUNDS).flat_map(|round| [round % 2, 1 - round % 2]) {
        let (host, time, url) = (
            format!("Host: {}.localhost", ["open", "closed"][at]),
            format!("-d{}s", EACH.as_secs()),
            format!("http://{address}/"),
        );
        let before = cpu()?;
        let text = output(
            "taskset",
            &["-c", &OTHER_CORE.to_string(), "wrk", "-t1", "-c64", &time, "-H", &host, "-H", &cookie, &url],
        )?;
        ensure!(!text.contains("Non-2xx"), "{text}");
        rates[at].push(word(&text, "requests in", -1)?.parse::<f64>()? / (cpu()? - before).as_secs_f64());
    }
    let [open, closed] = rates;
    let costs: Vec<f64> = open.iter().zip(&closed).map(|(open, closed)| 100.0 * (1.0 - closed / open)).collect();
    eprintln!("  cost in each round, in %: {costs:.1?}");
    figure::print_beside("members_per_cpu_second", median(closed), "1/s", "public", median(open));
    figure::print("members_cost", median(costs), "%");
    Ok(())
}
