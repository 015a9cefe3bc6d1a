//! `pontoon support-bundle`: what a bug report needs, in one text file that its owner can read before sending it.

mod redact;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;
use futures_util::future::join_all;
use pontoon_api::call;
use pontoon_kit::file;
use pontoon_model::version;
use serde_json::{Value, json};

use super::ssh::{self, Destination, Ssh};
use crate::client::{Client, ClientError};
use crate::output;
use crate::session::Session;

const SCRIPT: &str = include_str!("machine.sh");

#[derive(Debug, Args)]
pub struct SupportBundleArgs {
    /// The file to write; it must not exist
    #[arg(default_value = "pontoon-support.txt")]
    file: PathBuf,
    /// Read the logs of this machine; can be repeated [default: all machines of the cluster]
    #[arg(long = "machine", value_name = "[USER@]HOST[:PORT]")]
    machines: Vec<Destination>,
    #[command(flatten)]
    ssh: Ssh,
}

/// A heading, and the text or why it is missing.
type Part = (String, Result<String, String>);

pub(super) async fn run(session: &Session, args: SupportBundleArgs) -> anyhow::Result<()> {
    let (client, file) = (&session.client, args.file.display());
    if args.file.is_symlink() || args.file.exists() {
        bail!("{file} exists; remove it, or name another file");
    }
    let mut parts = of_cluster(client).await;
    let is_up = parts.iter().any(|(_, text)| text.is_ok());
    if !is_up {
        // All have the same reason.
        parts.truncate(1);
    }
    let mut machines = args.machines;
    if machines.is_empty() && is_up {
        machines = all_machines(client).await.context("cannot list the machines; name them with --machine")?;
    }
    let script = ssh::as_root(SCRIPT, &[]);
    let answers = join_all(machines.iter().map(|one| args.ssh.run_script(one, &script))).await;
    for (machine, said) in machines.iter().zip(answers) {
        parts.push((format!("machine {machine}"), said.map_err(|error| format!("{error:#}"))));
    }
    if let ([(_, Err(why)), ..], true) = (&parts[..], parts.iter().all(|(_, text)| text.is_err())) {
        bail!("nothing was collected: {why}\n--machine reads the logs of a machine over SSH, without the cluster");
    }

    let mut values = Vec::new();
    if !is_up || !read_variables(client, &mut values).await.unwrap_or(false) {
        output::note(
            "warning: not all variables of apps can be read, so the file may contain their values; read it before you send it",
        );
    }
    let mut text = format!("client: {} on {}\n", version::with_commit(), std::env::consts::OS);
    let mut missing = Vec::new();
    for (heading, part) in &parts {
        if let Err(why) = part {
            output::note(&format!("warning: {heading} is missing: {why}"));
            missing.push(heading);
        }
        let (Ok(content) | Err(content)) = part;
        write!(text, "\n==== {heading}\n{}\n", redact::without_secrets(content, &values))?;
    }
    let mut created = file::create_new(&args.file, 0o600).with_context(|| format!("cannot create {file}"))?;
    created.write_all(text.as_bytes()).with_context(|| format!("{file} is incomplete; remove it"))?;
    let done = format!(
        "wrote {file}; it has the names and addresses of your machines and apps, so read it before you send it"
    );
    Ok(output::print(session.format, &json!({ "file": file.to_string(), "missing": missing }), |_| done)?)
}

/// Each is asked once, since a cluster that needs a bug report may never answer.
async fn of_cluster(client: &Client) -> Vec<Part> {
    let calls = [
        call::show_status().untyped(),
        call::check_upgrade().untyped(),
        call::list_controllers().untyped(),
        call::list_hosts().untyped(),
        call::list_balancers().untyped(),
        call::list_apps().untyped(),
        call::show_network().untyped(),
        call::show_outages().untyped(),
    ];
    let ask = async |call: pontoon_api::Call<Value>| {
        let heading = call.request().to_string();
        (heading, client.send_once(call).await.map(|json| format!("{json:#}")).map_err(|error| error.to_string()))
    };
    join_all(calls.map(ask)).await
}

async fn all_machines(client: &Client) -> anyhow::Result<Vec<Destination>> {
    if ssh::is_dev_cluster(&client.send(call::list_controllers()).await?) {
        output::note("warning: no logs are read from `pontoon dev`; add its output to your report");
        return Ok(Vec::new());
    }
    let hosts = client.send(call::list_hosts()).await?;
    let mut all = Vec::new();
    for machine in client.send(call::list_machines()).await? {
        let address = Destination::of(&machine.name, &hosts)?;
        if !all.contains(&address) {
            all.push(address);
        }
    }
    Ok(all)
}

/// An app may have printed them, and a problem or a role's log may quote that. Returns whether all could be read.
async fn read_variables(client: &Client, values: &mut Vec<String>) -> Result<bool, ClientError> {
    let mut is_complete = true;
    let mut add = |read: Result<BTreeMap<String, String>, ClientError>| match read {
        Ok(variables) => values.extend(variables.into_values()),
        // The default project has none.
        Err(error) => is_complete &= error.is_not_found(),
    };
    for app in client.send(call::list_apps()).await? {
        add(client.send(call::show_env(&app.name)).await);
    }
    for project in client.send(call::list_projects()).await? {
        add(client.send(call::show_project_env(&project.name)).await);
    }
    Ok(is_complete)
}
