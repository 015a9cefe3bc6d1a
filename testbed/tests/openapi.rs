//! The answers of the API are as its description says. Schemathesis makes the requests from that.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::s3::python_tools;
use pontoon_testbed::{Cluster, Options, app, skip};

/// These answer with streams that do not end, reach other machines, or take away what the test itself needs.
const LEFT_OUT: [&str; 24] = [
    "CreateService",
    "FollowEvents",
    "TailRequests",
    "OpenTerminal",
    "BeginPush",
    "Push",
    "Pull",
    "Backup",
    "LoadProgram",
    "RevokeToken",
    "RevokeMachine",
    "RemoveController",
    "PromoteController",
    "TransferLeader",
    "RotateCa",
    "RetireCa",
    "SetAcme",
    "SetBackups",
    "PutWebhook",
    "PutLogDrain",
    "PutPool",
    "TestWebhook",
    "DownloadSource",
    "CheckDns",
];

#[test]
fn answers_are_as_the_api_is_described() -> Result<()> {
    if !skip::python_tools_or_skip("requests from the API's description") {
        return Ok(());
    }
    let tools = python_tools()?;
    let cluster = Cluster::start(Options::process())?;
    cluster.run(&["deploy", app::example("procfile-hello").to_str().context("path")?])?.ok()?;
    let mut requests = Command::new(tools.join("schemathesis"));
    requests.arg("--config-file").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/openapi.toml"));
    requests.args(["run", &format!("{}/v1/openapi.json", cluster.rest(0))]);
    requests.args(["--header", &format!("Authorization: Bearer {}", cluster.token())]);
    requests.args(["--checks", "not_a_server_error,content_type_conformance,response_schema_conformance"]);
    requests.args(["--phases", "coverage,fuzzing", "--max-examples", "5", "--seed", "1", "--no-color"]);
    requests.args(["--suppress-health-check", "all", "--request-timeout", "15"]);
    requests.args(LEFT_OUT.iter().flat_map(|name| ["--exclude-operation-id", name]));
    // It keeps notes where it runs.
    let notes = tempfile::tempdir()?;
    let output = requests.current_dir(notes.path()).output()?;
    let said = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{}", said.chars().take(20_000).collect::<String>());
    Ok(())
}
