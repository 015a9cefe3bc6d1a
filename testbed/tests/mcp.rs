//! `pontoon mcp`, with the protocol's official client for TypeScript.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use pontoon_testbed::{Cluster, Options, app, skip};

#[test]
fn a_client_gets_from_a_failing_deploy_to_a_live_app() -> Result<()> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let installed = Command::new(here.join("../hack/mcp-client.sh")).output()?;
    let has_client = installed.status.success().then_some(()).ok_or_else(|| anyhow::anyhow!("{installed:?}"));
    if !skip::can_or_skip("the MCP server", has_client) {
        return Ok(());
    }
    let (cluster, folder) = (Cluster::start(Options::process())?, tempfile::tempdir()?);
    let start = "web: echo starting with $KEY; exec python3 -m http.sever $PORT\n";
    let files = [("Procfile", start), ("index.html", "first"), ("pontoon-project.toml", "project = \"default\"")];
    let source = app::write(folder.path(), "shop", &files)?;
    cluster.run(&["app", "create", "shop"])?.ok()?;
    cluster.run(&["env", "set", "KEY=s3cret-value", "--app", "shop"])?.ok()?;
    let token = cluster.json(&["token", "create", "--scope", "deploy-only:shop"])?;

    let server = cluster.command(&[])?;
    let output = Command::new("timeout")
        .args(["200", "sh", "-ec", r#"PATH=$("$0"); exec node "$@""#])
        .arg(here.join("../hack/node.sh"))
        .arg(here.join("tests/mcp/agent.cjs"))
        .arg(server.get_program())
        .envs(server.get_envs().filter_map(|(name, value)| Some((name, value?))))
        .env("DEPLOY_ONLY_TOKEN", token["token"].as_str().unwrap_or_default())
        .env("NODE_PATH", String::from_utf8(installed.stdout)?.trim())
        .current_dir(source)
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    cluster.until_serves("shop.localhost", "first")
}
