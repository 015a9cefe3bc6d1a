//! `support-bundle`, for a cluster without machines to ask over SSH.

use std::collections::BTreeMap;
use std::fs;

use serde_json::json;

use super::{Controller, app, assert_ended, error, text};

/// The variables of `guestbook` may not be read, and a problem quotes one of `shop`.
fn controller() -> Controller {
    let apps = format!("[{}, {}]", app(None), app(None).replace("guestbook", "shop"));
    let none = || vec![(200, "[]".to_owned())];
    Controller::start(BTreeMap::from([
        ("GET /v1/status", vec![(200, json!({ "problem": "shop printed seven herons" }).to_string())]),
        ("GET /v1/apps", vec![(200, apps)]),
        ("GET /v1/apps/guestbook/env", vec![(403, error("forbidden", "not with this token"))]),
        ("GET /v1/apps/shop/env", vec![(200, json!({ "PHRASE": "seven herons" }).to_string())]),
        ("GET /v1/hosts", none()),
        ("GET /v1/controllers", none()),
        ("GET /v1/machines", none()),
        ("GET /v1/projects", none()),
    ]))
}

#[test]
fn variables_are_hidden_also_after_an_app_that_may_not_be_read() {
    let folder = tempfile::tempdir().unwrap();
    let output = controller().pontoon(folder.path(), &["support-bundle", "bundle.txt"]);
    assert_ended(&output, 0);
    assert!(text(&output.stderr).contains("the file may contain their values"), "{output:?}");
    let bundle = fs::read_to_string(folder.path().join("bundle.txt")).unwrap();
    assert!(bundle.contains("shop printed [hidden]") && !bundle.contains("herons"), "{bundle}");
}

#[test]
fn a_link_that_leads_nowhere_is_neither_replaced_nor_followed() {
    let folder = tempfile::tempdir().unwrap();
    let (link, target) = (folder.path().join("bundle.txt"), folder.path().join("elsewhere"));
    std::os::unix::fs::symlink(&target, &link).unwrap();
    let output = controller().pontoon(folder.path(), &["support-bundle", "bundle.txt"]);
    assert_ended(&output, 1);
    assert!(text(&output.stderr).contains("bundle.txt exists"), "{output:?}");
    assert!(link.is_symlink() && !target.exists());
}
