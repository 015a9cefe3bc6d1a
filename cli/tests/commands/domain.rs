//! What `domain create` says about the certificate.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Controller, assert_ended, text};

#[test]
fn a_new_domain_says_whether_its_certificate_is_still_to_come() {
    let folder = tempfile::tempdir().unwrap();
    let cases =
        [("waits", None, true), ("waits", Some("no route"), false), ("uploaded", None, false), ("none", None, false)];
    for (certificate, error, is_to_come) in cases {
        let domain =
            |name, certificate| json!({ "domain": name, "app": "shop", "added_at": 1, "certificate": certificate });
        let mut domains = json!([domain("a.example.org", "waits"), domain("b.example.org", certificate)]);
        domains[1]["error"] = json!(error);
        let controller = Controller::start(BTreeMap::from([
            ("POST /v1/apps/shop/domains", vec![(200, json!({ "index": 9, "records": [] }).to_string())]),
            ("GET /v1/domains", vec![(200, domains.to_string())]),
        ]));
        let output = controller.pontoon(folder.path(), &["domain", "create", "b.example.org", "--app", "shop"]);
        assert_ended(&output, 0);
        assert_eq!(text(&output.stderr).contains("certificate is being ordered"), is_to_come, "{output:?}");
        assert_eq!(text(&output.stderr).contains("has failed"), error.is_some(), "{output:?}");
    }
}
