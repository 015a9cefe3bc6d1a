//! What `pontoon mcp` quotes when it cannot read the variables that it would hide.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use serde_json::{Value, json};

use super::{Controller, command, error};

const SECRET: &str = "s3cret-value";

/// The result of the tool `findings`, if the request for the variables gets this answer.
fn findings(env: (u16, String)) -> Value {
    let controller = Controller::start(BTreeMap::from([
        ("GET /v1/apps/shop/findings", vec![(200, json!({ "output": format!("key {SECRET}") }).to_string())]),
        ("GET /v1/apps/shop/env", vec![env]),
    ]));
    result(&controller, &["mcp"], "findings")
}

fn result(controller: &Controller, arguments: &[&str], tool: &str) -> Value {
    let folder = tempfile::tempdir().unwrap();
    let mut server = command(folder.path(), arguments, Some(&format!("http://{}", controller.address)));
    server.current_dir(folder.path()).env("HOME", folder.path());
    let mut server = server.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut input, output) = (server.stdin.take().unwrap(), BufReader::new(server.stdout.take().unwrap()));
    let client = json!({ "name": "test", "version": "1" });
    let hello = json!({ "protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client });
    let call = json!({ "name": tool, "arguments": { "app": "shop" } });
    for message in [
        json!({ "jsonrpc": "2.0", "id": 1, "method": "initialize", "params": hello }),
        json!({ "jsonrpc": "2.0", "method": "notifications/initialized" }),
        json!({ "jsonrpc": "2.0", "id": 2, "method": "tools/call", "params": call }),
    ] {
        writeln!(input, "{message}").unwrap();
    }
    let mut answers = output.lines().map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    let mut answer = answers.find(|answer| answer["id"] == 2).unwrap();
    drop(input);
    server.wait().unwrap();
    answer["result"].take()
}

#[test]
fn nothing_is_quoted_if_the_variables_cannot_be_read_for_another_reason_than_the_token() {
    let hidden = findings((200, json!({ "KEY": SECRET }).to_string())).to_string();
    assert!(hidden.contains("key [hidden]"), "{hidden}");
    let narrow_token = findings((403, error("forbidden", "the token may only deploy"))).to_string();
    assert!(narrow_token.contains(SECRET), "{narrow_token}");
    let failed = findings((500, error("internal", "the key is not here yet")));
    assert!(failed["isError"] == true && !failed.to_string().contains(SECRET), "{failed}");
}

#[test]
fn a_line_that_is_not_json_is_answered_and_the_session_goes_on() {
    let folder = tempfile::tempdir().unwrap();
    let controller = Controller::start(BTreeMap::new());
    let mut server = command(folder.path(), &["mcp"], Some(&format!("http://{}", controller.address)));
    let mut server = server.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut input, output) = (server.stdin.take().unwrap(), BufReader::new(server.stdout.take().unwrap()));
    let client = json!({ "name": "test", "version": "1" });
    let hello = json!({ "protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client });
    let hello = json!({ "jsonrpc": "2.0", "id": 1, "method": "initialize", "params": hello });
    writeln!(input, "{{\"jsonrpc\": \n\n{hello}").unwrap();
    let answers = output.lines().take(2).map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
    let mut answers = answers.map(|answer| (answer["id"].clone(), answer["error"]["code"].clone()));
    assert_eq!(answers.next(), Some((Value::Null, json!(-32700))));
    assert_eq!(answers.next(), Some((json!(1), Value::Null)));
    drop(input);
    server.wait().unwrap();
}

#[test]
fn nothing_is_uploaded_from_the_root_or_a_home_folder() {
    let (controller, app) = (Controller::start(BTreeMap::new()), tempfile::tempdir().unwrap());
    let is_refused = |arguments: &[&str]| result(&controller, arguments, "deploy").to_string().contains("--folder");
    assert!(is_refused(&["mcp"]) && is_refused(&["mcp", "--folder", "/"]));
    assert!(!is_refused(&["mcp", "--folder", app.path().to_str().unwrap()]));
}
