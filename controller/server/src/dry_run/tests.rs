use axum::body::Body;
use expect_test::expect;
use http::Request;
use http::header::AUTHORIZATION;
use pontoon_api::call;
use pontoon_api::dry_run::Forecast;
use pontoon_core::{command, level};
use pontoon_model::{Certificate, CertificateOrigin, Digest, HostFacts, Timestamp};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::fixture::{Fixture, TOKEN, archive, from_json, parsed};
use crate::rest::extract::Key;

const PROCFILE: (&str, &str) = ("Procfile", "web: ./serve\n");

/// With the project `team`, and a host in each of these sites.
async fn prepare(api: &Fixture, sites: &[&str]) {
    for site in sites {
        api.add_host(site, site).await;
        let host = api.api.cluster.newest_state().await.unwrap().host(&parsed(site)).unwrap().clone();
        let facts = HostFacts { level: api.state().feature_level(), ..host.facts.clone() };
        let describe = command::DescribeHost { host: host.name.clone(), incarnation: host.incarnation, facts };
        api.api.cluster.propose(Key::none(), describe).await.unwrap();
    }
    api.ok(TOKEN, call::create_project(&from_json(json!({"project": "team"})))).await;
}

async fn cluster(sites: &[&str]) -> Fixture {
    let api = Fixture::with_apps().await;
    api.until_newest_level().await;
    prepare(&api, sites).await;
    api
}

async fn create(api: &Fixture, app: &str, project: &str) {
    api.ok(TOKEN, call::create_app(&from_json(json!({"name": app, "project": project})))).await;
}

#[derive(Default)]
struct Plan {
    changes: Vec<Value>,
    archives: Vec<u8>,
    shared: Vec<&'static str>,
}

impl Plan {
    fn with(mut self, app: &str, change: Value) -> Self {
        self.changes.push(json!({"of": {"app": app, "change": change, "is_joined": false}}));
        self
    }

    fn app(self, app: &str) -> Self {
        self.with(app, json!("create_app"))
    }

    fn database(self, name: &str, mut body: Value) -> Self {
        (body["name"], body["project"]) = (json!(name), json!("team"));
        self.with(name, json!({"create_database": body}))
    }

    fn deploy(mut self, app: &str, files: &[(&str, &str)]) -> Self {
        let source = archive(files);
        self.archives.extend(&source);
        self.with(app, json!({"deploy": {"bytes": source.len(), "variables": []}}))
    }

    fn attach(self, app: &str, database: &str) -> Self {
        self.with(app, json!({"links": {"set": {database: {"app": database, "variable": "DATABASE_URL"}}}}))
    }

    async fn tried(&self, api: &Fixture, token: &str) -> Forecast {
        let head = json!({"changes": self.changes, "shared": self.shared, "site_loss": true});
        let body = [format!("{head}\n").as_bytes(), &self.archives].concat();
        let request = Request::post("/v1/inspections/projects/team").header(AUTHORIZATION, format!("Bearer {token}"));
        let (status, answer) = api.send(request.body(Body::from(body)).unwrap()).await;
        assert_eq!(status, 200, "{answer:?}");
        serde_json::from_slice(&answer).unwrap()
    }

    async fn refusals(&self, api: &Fixture, token: &str) -> String {
        let refusals = self.tried(api, token).await.refusals;
        let right = |lacks: bool| if lacks { " (right)" } else { "" };
        refusals
            .iter()
            .map(|one| format!("{}{}: {}\n", one.change, right(one.lacks_right), one.error.message))
            .collect()
    }
}

#[tokio::test]
async fn a_whole_project_is_tried_and_nothing_is_stored_also_before_an_upgrade_is_finalized() {
    let volume = "[volumes]\ndata = { path = \"/data\" }\n";
    let plan = Plan::default()
        .database("orders", json!({"kind": "postgres", "replicas": 3}))
        .database("pair", json!({"kind": "postgres"}))
        .with("pair", json!({"replicas": {"replicas": 2}}))
        .with("pair", json!({"scale": {"process": "server", "memory": 512 << 20}}))
        .database("queue", json!({"kind": "valkey", "replicas": 2, "stream": true}))
        .database("legacy", json!({"kind": "mariadb"}))
        .app("web")
        .attach("web", "orders")
        .deploy("web", &[("Procfile", "web: ./serve\nrelease: ./migrate\n")])
        .with("web", json!({"scale": {"count": 3}}))
        .with("web", json!({"put_job": ["mail", {"schedule": "@daily", "command": "true"}]}))
        .with("web", json!({"secrets": {"KEY": "value"}}))
        .app("files")
        .deploy("files", &[PROCFILE, ("pontoon.toml", volume)])
        .with("files", json!({"replicas": {"replicas": 2, "failover": "auto"}}));
    let upgraded = Fixture::upgraded_from(7).await;
    prepare(&upgraded, &["a", "b", "c"]).await;
    let mut forecasts = Vec::new();
    for api in [cluster(&["a", "b", "c"]).await, upgraded] {
        let stored = api.stored();
        forecasts.push(plan.tried(&api, TOKEN).await);
        let state = api.api.cluster.newest_state().await.unwrap();
        assert_eq!((state.apps_in(&parsed("team")).count(), state.builds().count(), api.stored()), (0, 0, stored));
    }
    let Forecast { refusals, restarts, notes, site_loss } = &forecasts[0];
    assert_eq!((&refusals[..], &notes[..]), (&[][..], &[][..]));
    assert!(restarts.contains(&3) && restarts.contains(&11) && !restarts.contains(&8), "{restarts:?}");
    expect![[r#"
        files does not survive the loss of any of its sites: if b fails, files is down until `pontoon volume failover --app files`, and loses the writes of up to 82 s; if a fails, 0 of 0 controllers are left, which is no quorum: nothing is restarted, failed over or changed
        legacy does not survive the loss of any of its sites: if c fails, legacy is down and loses all its data, of which no copy is left; if a fails, 0 of 0 controllers are left, which is no quorum: nothing is restarted, failed over or changed
        orders does not survive the loss of any of its sites: if c fails, orders takes no writes until members return; healthy members left: 2; if a fails, 0 of 0 controllers are left, which is no quorum: nothing is restarted, failed over or changed
        pair does not survive the loss of any of its sites: if a fails, pair takes no writes until members return; healthy members left: 1; if b fails, pair takes no writes until members return; healthy members left: 1
        queue does not survive the loss of any of its sites: if a fails, queue takes no writes until members return; healthy members left: 1; if c fails, queue takes no writes until members return; healthy members left: 1
        web does not survive the loss of any of its sites: if c fails, orders takes no writes until members return; healthy members left: 2; if a fails, 0 of 0 controllers are left, which is no quorum: nothing is restarted, failed over or changed"#]]
    .assert_eq(&site_loss.join("\n"));
    assert_eq!((&forecasts[1].refusals, &forecasts[1].restarts), (refusals, restarts));
}

#[tokio::test]
async fn what_the_cluster_would_refuse_is_named() {
    let api = cluster(&["a"]).await;
    create(&api, "locked", "team").await;
    api.ok(TOKEN, call::lock_app(&parsed("locked"), &from_json(json!({"locked": true})))).await;
    api.ok(TOKEN, call::add_domain(&parsed("blog"), &from_json(json!({"domain": "example.org"})))).await;
    let links = Value::from_iter((0..41).map(|number| (format!("name{number}"), json!({"app": "locked"}))));
    let plan = Plan::default()
        .with("locked", json!("remove_app"))
        .app("blog")
        .with("blog", json!({"scale": {"count": 0}}))
        .app("linked")
        .with("linked", json!({"links": {"set": links}}))
        .with("linked", json!({"add_domain": {"domain": "example.org"}}))
        .with("linked", json!({"put_job": ["mail", {"schedule": "@daily", "command": "true"}]}))
        .app("needy")
        .deploy("needy", &[PROCFILE, ("pontoon.toml", "[env]\nKEY = { required = true }\n")])
        .app("web")
        .deploy("web", &[PROCFILE])
        .with("web", json!({"scale": {"process": "wroker", "count": 1}}))
        .with("web", json!({"replicas": {"replicas": 2}}))
        .with("web", json!({"traffic": {"hold_ms": 70_000}}))
        .database("orders", json!({"kind": "postgres", "replicas": 2}))
        .attach("web", "orders")
        .app("large")
        .with("large", json!({"scale": {"count": 2, "memory": 3_u64 << 30}}))
        .deploy("large", &[PROCFILE]);
    expect![[r#"
        0: locked is locked against deletion; if this is intended, run `pontoon app unlock locked` first
        1: app blog exists already; choose another name
        4: an app can have 40 links; remove one first
        5: example.org belongs to app blog; `pontoon domain remove example.org --app blog` frees it
        6: linked has no live release that could run a job; deploy it first
        8: needy needs KEY, so nothing was built. Do this, and deploy again:
          pontoon env set KEY=VALUE --stage --app needy
        11: web v1 has no process wroker; it has: web
        12: web has no live release with volumes
        13: hold_ms is 70000; it must be from 0 to 60000
        14: 2 replicas need as many hosts, but only 1 can run orders (there is no other host for the data of orders; add one). Each needs 256M of free memory, disk space for its data, the architecture of a and an up-to-date agent; add a host, or see `pontoon host list`
        18: large would not start: there is no capacity for its servos: 0 of 1 host fits: 1 lacks 3G of memory (the most free is 768M). Free memory, add a host, or scale down
    "#]].assert_eq(&plan.refusals(&api, TOKEN).await);

    api.ok(TOKEN, call::set_quota(&parsed("team"), &from_json(json!({"servos": 2})))).await;
    let plan = Plan::default().app("web").deploy("web", &[PROCFILE, ("pontoon.toml", "[scale]\nweb = 5\n")]);
    expect![[r#"
        1: [scale] of pontoon.toml: the project team would have 6 servos, and may have 2; a cluster admin can change that with `pontoon project quota`
    "#]].assert_eq(&plan.refusals(&api, TOKEN).await);
}

#[tokio::test]
async fn a_full_host_is_no_reason_to_refuse_what_the_planner_can_do() {
    let api = cluster(&["a"]).await;
    let size = json!({"scale": {"count": 3, "memory": 1_u64 << 30}});
    let plan = Plan::default().app("web").with("web", size).deploy("web", &[PROCFILE]);
    // It is replaced in place, and a fifth servo waits.
    let plan = plan.with("web", json!({"secrets": {"KEY": "value"}})).with("web", json!({"scale": {"count": 5}}));
    let forecast = plan.tried(&api, TOKEN).await;
    assert_eq!(forecast.refusals, []);
    assert!(matches!(&forecast.notes[..], [note] if note.starts_with("web: not all servos")), "{forecast:?}");
}

#[tokio::test]
async fn a_new_link_into_another_project_must_be_asked_for_by_name() {
    let api = cluster(&["a"]).await;
    let database = json!({"create_database": {"name": "orders", "kind": "postgres", "project": "default"}});
    let plan = Plan::default().with("orders", database).app("staging").attach("staging", "orders");
    let plan = plan.with("staging", json!({"links": {"set": {"blog": {"app": "blog"}}}}));
    expect![[r#"
        2: orders belongs to the project default, and staging would use its data. Add an app or a database of another name to the file instead, or allow this with --share orders
        3: blog belongs to the project default, and staging would use its data. Add an app or a database of another name to the file instead, or allow this with --share blog
    "#]].assert_eq(&plan.refusals(&api, TOKEN).await);
    assert_eq!(Plan { shared: vec!["orders", "blog"], ..plan }.refusals(&api, TOKEN).await, "");
}

#[tokio::test]
async fn a_project_admin_is_told_that_one_server_does_not_survive_and_nothing_of_other_projects() {
    let api = cluster(&["a"]).await;
    create(&api, "web", "team").await;
    api.ok(TOKEN, call::change_links(&parsed("blog"), &from_json(json!({"set": {"web": {"app": "web"}}})))).await;
    let source = api.upload("blog", archive(&[PROCFILE])).await.1;
    api.ok(TOKEN, call::start_build(&parsed("blog"), &from_json(json!({"source": source["digest"]})))).await;
    let admin = api.person("ana", json!({"projects": {"team": "admin"}})).await;
    let plan = Plan::default().deploy("web", &[PROCFILE]).with("web", json!({"scale": {"count": 2}}));
    let plan = plan.database("orders", json!({"kind": "postgres"})).attach("web", "orders");
    expect![[r#"
        orders does not survive the loss of a: orders is down and loses all its data, of which no copy is left
        web does not survive the loss of a: orders is down and loses all its data, of which no copy is left"#]]
    .assert_eq(&plan.tried(&api, &admin).await.site_loss.join("\n"));

    let prying = Plan::default().attach("web", "blog").with("blog", json!("remove_app")).app("new");
    expect![[r#"
        0: there is no app blog in the projects of ana@example.org; see `pontoon app list`
        1 (right): there is no app blog in the projects of ana@example.org; see `pontoon app list`
    "#]]
    .assert_eq(&prying.refusals(&api, &admin).await);
    let viewer = api.person("vi", json!({"projects": {"team": "viewer"}})).await;
    let forecast = plan.tried(&api, &viewer).await;
    assert!(forecast.refusals.len() == 4 && forecast.refusals.iter().all(|one| one.lacks_right), "{forecast:?}");
}

/// A change, and the request that makes it.
fn draw(random: &mut StdRng) -> (&'static str, Value, pontoon_api::Call<Value>) {
    let [app, other] = [(); 2].map(|()| *["one", "two", "three", "locked"].choose(random).unwrap());
    let domain = *["a.example.org", "b.example.org/x", "*.example.net", "taken.example.com"].choose(random).unwrap();
    let (name, count) = (parsed(app), random.random_range(0..4));
    let (key, body, call): (_, _, fn(&_, Value) -> _) = match random.random_range(0..8) {
        0 | 1 => {
            let create = call::create_app(&from_json(json!({"name": app, "project": "team"})));
            return (app, json!("create_app"), create.untyped());
        }
        2 => return (app, json!("remove_app"), call::destroy_app(&name).untyped()),
        3 => ("add_domain", json!({"domain": domain}), |app, body| call::add_domain(app, &from_json(body)).untyped()),
        4 => ("move_domain", json!({"domain": domain, "from": other}), |app, body| {
            call::move_domain(app, &from_json(body)).untyped()
        }),
        5 => ("scale", json!({"count": count}), |app, body| call::set_scale(app, &from_json(body)).untyped()),
        6 => ("links", json!({"unset": [other]}), |app, body| call::change_links(app, &from_json(body)).untyped()),
        _ => ("links", json!({"set": {other: {"app": other}}}), |app, body| {
            call::change_links(app, &from_json(body)).untyped()
        }),
    };
    (app, json!({key: body}), call(&name, body))
}

#[tokio::test]
async fn the_real_requests_are_refused_where_the_dry_run_says_so() {
    let (api, mut random) = (cluster(&["a"]).await, StdRng::seed_from_u64(1));
    create(&api, "locked", "team").await;
    api.ok(TOKEN, call::lock_app(&parsed("locked"), &from_json(json!({"locked": true})))).await;
    api.ok(TOKEN, call::set_quota(&parsed("team"), &from_json(json!({"apps": 3, "servos": 5})))).await;
    api.ok(TOKEN, call::add_domain(&parsed("blog"), &from_json(json!({"domain": "example.com"})))).await;
    let (admin, mut accepted) = (api.person("ana", json!({"projects": {"team": "admin"}})).await, 0);
    for _ in 0..120 {
        let drawn = Vec::from_iter((0..3).map(|_| draw(&mut random)));
        let plan = drawn.iter().fold(Plan::default(), |plan, (app, change, _)| plan.with(app, change.clone()));
        let foreseen = plan.tried(&api, &admin).await.refusals.into_iter().next();
        let mut refused = None;
        for (position, (.., call)) in drawn.into_iter().enumerate() {
            let answer = api.call_as(&admin, call).await;
            if answer.status != 200 {
                refused = Some(position);
                break;
            }
            accepted += 1;
        }
        assert_eq!(foreseen.map(|one| one.change), refused, "{:?}", plan.changes);
    }
    assert!(accepted > 30, "{accepted}");
}

#[tokio::test]
async fn a_new_app_does_not_take_the_domain_of_one_with_volumes() {
    let api = cluster(&["a"]).await;
    let volume = ("pontoon.toml", "[volumes]\nuploads = { path = \"/data\" }\n");
    for (app, files) in [("plain", &[PROCFILE][..]), ("wiki", &[PROCFILE, volume])] {
        create(&api, app, "team").await;
        let source = api.upload(app, archive(files)).await.1;
        api.ok(TOKEN, call::start_build(&parsed(app), &from_json(json!({"source": source["digest"]})))).await;
        let domain = from_json(json!({"domain": format!("{app}.example.org")}));
        api.ok(TOKEN, call::add_domain(&parsed(app), &domain)).await;
    }
    let take = |from| json!({"move_domain": {"domain": format!("{from}.example.org"), "from": from}});
    let plan = Plan::default().app("new").deploy("new", &[PROCFILE, volume]);
    let refusals = plan.with("new", take("plain")).with("new", take("wiki")).refusals(&api, TOKEN).await;
    assert!(refusals.starts_with("3: wiki keeps files in volumes") && refusals.lines().count() == 1, "{refusals}");
}

#[tokio::test]
async fn a_domain_moves_in_one_entry_with_its_certificate_also_before_an_upgrade_is_finalized() {
    let api = Fixture::upgraded_from(7).await;
    prepare(&api, &["a"]).await;
    for app in ["old", "new"] {
        create(&api, app, "team").await;
    }
    api.ok(TOKEN, call::add_domain(&parsed("old"), &from_json(json!({"domain": "example.org"})))).await;
    let (cluster, fingerprint) = (&api.api.cluster, Digest::of(b"certificate"));
    let place = pontoon_model::SecretPlace::Certificate(fingerprint);
    let key = cluster.sealing.seal(cluster.state_to_seal_by().await.unwrap().trust(), &place, "key").unwrap();
    let (names, chain, origin) = (vec!["example.org".into()], "chain".into(), CertificateOrigin::Ordered);
    let certificate = Certificate { fingerprint, names, chain, key, begins: Timestamp(0), ends: Timestamp(1), origin };
    cluster.propose(Key::none(), command::PutCertificate { certificate }).await.unwrap();

    let take = |app| call::move_domain(&parsed(app), &from_json(json!({"domain": "example.org", "from": "old"})));
    api.refuses(TOKEN, take("nothing"), "nothing").await;
    api.ok(TOKEN, take("new")).await;
    let state = cluster.newest_state().await.unwrap();
    assert!(state.feature_level() < level::DOMAIN_MOVES && state.edge().certificate(&fingerprint).is_some());
    assert_eq!(state.edge().domain(&parsed("example.org")).unwrap().app.as_str(), "new");
}
