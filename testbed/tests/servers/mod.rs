//! What an operator does from a laptop with empty servers, using the real package.

mod install;
mod nightly;
mod package;
mod pool;
mod providers;
mod readme;
mod rescue;
mod signatures;
mod tutorial;
mod upkeep;

use std::fmt::Display;
use std::net::Ipv4Addr;
use std::thread;

use anyhow::Result;
use pontoon_testbed::lab::{Bucket, Shell};
use serde::Deserialize;

/// What `pontoon controller init` prints.
#[derive(Deserialize)]
struct Controller {
    token: String,
    url: String,
    fingerprint: String,
    grpc: String,
}

impl Controller {
    fn init(shell: Shell, options: &str) -> Result<Self> {
        Ok(serde_json::from_str(&shell.output(format!("pontoon controller init -o json {options}"))?)?)
    }

    fn log_in(&self, shell: Shell) -> Result<()> {
        let Self { token, url, fingerprint, .. } = self;
        shell.until(format!("echo {token} | pontoon login {url} --fingerprint {fingerprint} --token-stdin"))
    }
}

/// A script that asks a balancer for a copy of `procfile-hello`. Nothing in the lab resolves its name.
fn visit(balancer: impl Display, name: impl Display) -> String {
    // sh has no pipefail, and a response that is cut off must not count.
    format!(r#"(page=$(curl -sSf -m 5 -H 'Host: {name}' 'http://{balancer}/') && echo "$page") | grep Hello"#)
}

/// The base domain of a cluster that was given none.
fn default_domain(address: Ipv4Addr) -> String {
    format!("{}.sslip.io", address.to_string().replace('.', "-"))
}

/// A script that prints the process id of each of these units.
fn processes(units: &str) -> String {
    format!("systemctl show --property MainPID --value {units}")
}

/// A script that makes the bucket the backup target.
fn back_up_to(bucket: &Bucket) -> String {
    let keys = Bucket::KEYS.map(|(name, value)| format!("{name}={value}")).join(" ");
    format!("{keys} pontoon backup set {} --endpoint {}", Bucket::URL, bucket.endpoint)
}

/// Sends `signal` to `command` once `wait` returns. The command must then fail, and have said `sentence`.
fn interrupt(
    shell: Shell,
    command: &str,
    signal: &str,
    sentence: &str,
    wait: impl FnOnce() -> Result<()>,
) -> Result<()> {
    thread::scope(|scope| {
        let running = scope.spawn(|| shell.refuses(format!("echo $$ >/run/command.pid; exec {command}"), sentence));
        let waited = wait();
        let signalled = shell.ok(format!("kill -{signal} $(cat /run/command.pid)"));
        running.join().expect("no panic").and(waited).and(signalled)
    })
}
