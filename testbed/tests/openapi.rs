//! The API is as its OpenAPI document says: Schemathesis makes requests from that, and a generated client deploys an app.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use pontoon_api::{Endpoint, call};
use pontoon_testbed::s3::python_tools;
use pontoon_testbed::{Cluster, Options, api, app, skip};

/// These answer with streams that do not end, reach other machines, or take away what the test itself needs.
const LEFT_OUT: [&str; 30] = [
    "CreateService",
    "FollowEvents",
    "TailRequests",
    "OpenTerminal",
    "ConnectToService",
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
    "ConnectGit",
    "InspectGit",
    "InspectGitProject",
    "FindRepositories",
    "ConnectProvider",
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
    requests.args(["run", &format!("{}{}", cluster.rest(0), Endpoint::ShowOpenApi.path())]);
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

#[test]
fn a_generated_client_deploys_an_app() -> Result<()> {
    if !skip::python_tools_or_skip("a generated client") {
        return Ok(());
    }
    let (tools, folder) = (python_tools()?, tempfile::tempdir()?);
    let cluster = Cluster::start(Options::process())?;
    let (status, document) = api::send(cluster.rest(0), cluster.token(), call::show_open_api())?;
    ensure!(status == 200, "{document}");
    std::fs::write(folder.path().join("openapi.json"), document)?;
    // The hooks only format the code.
    std::fs::write(folder.path().join("config.json"), r#"{"post_hooks": []}"#)?;
    let mut generate = Command::new(tools.join("openapi-python-client"));
    generate.args(["generate", "--path", "openapi.json", "--config", "config.json"]);
    // It warns of each endpoint, response or model that it drops.
    generate.args(["--meta", "none", "--output-path", "pontoon_client", "--fail-on-warning"]);
    succeeds(generate.current_dir(folder.path()))?;

    let mut deploy = Command::new(tools.join("python"));
    deploy.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/generated_client.py"));
    deploy.arg(cluster.rest(0)).arg(app::example("procfile-hello"));
    succeeds(deploy.env("PYTHONPATH", folder.path()).env("PONTOON_TOKEN", cluster.token()))?;
    cluster.until_routed("generated", 1)
}

fn succeeds(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    let [out, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    ensure!(output.status.success(), "{out}{errors}");
    Ok(())
}
