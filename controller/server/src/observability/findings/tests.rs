use std::time::Duration;

use pontoon_model::{CpuMillis, MemoryBytes, Process, ProcessName, ReleaseSettings, SetAside, Written};
use pontoon_proto::{HostUsage, ServoUsage};

use super::databases::Attached;
use super::*;
use crate::apps::testing::{apply, build, cluster};

struct Scene {
    state: State,
    now: Timestamp,
    observed: Observed,
    usage: HostUsage,
    content: Option<Content>,
}

impl Scene {
    fn new() -> Self {
        let (mut state, now) = cluster("* * * * *");
        for to in state.feature_level() + 1..=level::ADOPTION {
            apply(&mut state, now, command::RaiseFeatureLevel { to });
        }
        let observed = Observed { since: Some(now), ..Observed::default() };
        Self { state, now, observed, usage: HostUsage::default(), content: None }
    }

    fn findings(&self) -> Vec<Finding> {
        let Self { state, now, .. } = self;
        let (app, servo, service) =
            (state.apps().next().unwrap(), state.servos().next().unwrap(), "db".parse().unwrap());
        let usage = HostUsage { observed: [(servo.id, self.observed.clone())].into(), ..self.usage.clone() };
        let reports = &[ReportedUsage { host: servo.host.clone(), heard_ms_ago: 0, usage }];
        let attached = self.content.map(|content| Attached { link: "db", service: &service, variable: "URL", content });
        Case { state, app, reports, attached: attached.as_slice(), now: *now }.findings().findings
    }

    fn ids(&self) -> String {
        Vec::from_iter(self.findings().into_iter().map(|finding| finding.id)).join(" ")
    }
}

fn sqlite(path: &str) -> Written {
    Written { path: path.into(), is_loose: true, files: 1, database: Some(path.into()), ..Written::default() }
}

#[test]
fn a_pool_gets_time_to_connect_unless_the_app_writes_to_a_file_instead() {
    for (content, has_connected, minutes, has_file, expected) in [
        (Content::HasTables, false, 600, false, ""),
        (Content::HasTables, false, 0, true, "database_unused:db no_volume:/app/a.db"),
        (Content::Empty, true, 600, false, "database_empty:db"),
        (Content::Empty, false, 9, false, "database_empty:db"),
        (Content::Empty, false, 10, false, "database_unused:db"),
        (Content::Unknown, true, 600, false, ""),
    ] {
        let mut scene = Scene { content: Some(content), ..Scene::new() };
        scene.observed.unused_names.extend((!has_connected).then(|| "db".into()));
        scene.observed.written.extend(has_file.then(|| sqlite("/app/a.db")));
        scene.now = scene.now.plus(Duration::from_mins(minutes));
        assert_eq!(scene.ids(), expected, "{content:?} after {minutes} minutes");
    }
}

#[test]
fn the_fix_for_any_file_is_an_adoption_which_deploys_nothing() {
    let mut scene = Scene::new();
    scene.observed.written = vec![sqlite("/app/$(a).db"), Written { is_loose: false, ..sqlite("/app/usr") }];
    let app = &scene.state.apps().next().unwrap().name;
    for Finding { fix, .. } in scene.findings() {
        assert_eq!(fix.split('`').nth(1), Some(&*format!("pontoon volume adopt --app {app}")), "{fix}");
    }
    assert_eq!(scene.ids(), "no_volume:/app/$(a).db no_volume:/app/usr");
}

#[test]
fn what_a_former_app_of_the_same_name_has_left_is_not_shown() {
    let mut scene = Scene::new();
    let (app, host) = (scene.state.apps().next().unwrap().clone(), scene.state.hosts().next().unwrap().name.clone());
    let record = |app, name| {
        let (folder, kept) = (format!("{}/{name}", SetAside::PARENT), vec![sqlite(&format!("/{name}.db"))]);
        SetAside { folder, app, kept, ..SetAside::default() }
    };
    scene.usage.set_aside = vec![record(app.id, "a"), record(pontoon_model::AppId(app.id.0 + 1), "b")];
    let hosts =
        [(host, pontoon_model::WrittenOnHost { set_aside: scene.usage.set_aside.clone(), ..Default::default() })];
    let note = command::NoteWrittenFiles {
        app: app.name.clone(),
        id: app.id,
        is_check: false,
        deployment: None,
        hosts: hosts.into(),
    };
    apply(&mut scene.state, scene.now, note);
    assert_eq!(scene.ids(), "no_volume:/a.db");
}

#[test]
fn memory_counts_near_its_limit_until_that_is_dismissed() {
    let mut scene = Scene::new();
    let servo = scene.state.servos().next().unwrap().clone();
    for (percent, expected) in [(89, ""), (91, "low_memory:web")] {
        let memory = MemoryBytes(servo.size.memory.0 * percent / 100);
        scene.usage.servos =
            vec![ServoUsage { servo: servo.id, cpu: CpuMillis(0), memory, received: None, sent: None }];
        assert_eq!(scene.ids(), expected);
    }
    for (is_dismissed, expected) in [(true, ""), (false, "low_memory:web")] {
        let dismiss = command::DismissFinding { app: servo.app.clone(), id: "low_memory:web".into(), is_dismissed };
        apply(&mut scene.state, scene.now, dismiss);
        assert_eq!(scene.ids(), expected);
    }
}

#[test]
fn only_known_migrations_are_advised_as_the_release_command() {
    let mut scene = Scene::new();
    scene.observed.written.push(sqlite("/app/a.db"));
    scene.observed.symptoms.insert(Symptom::MissingTable { name: "users".into() });
    assert!(!scene.findings()[0].fix.contains("release="));
    scene.observed.migrate_command = Some("flask db upgrade".into());
    assert!(scene.findings()[0].fix.contains("release="));
}

#[test]
fn advice_on_missing_tables_does_not_replace_a_release_command() {
    let mut scene = Scene { content: Some(Content::HasTables), ..Scene::new() };
    scene.observed.symptoms.insert(Symptom::MissingTable { name: "users".into() });
    assert!(scene.findings()[0].fix.contains("release=COMMAND"), "{:?}", scene.findings());

    let processes = [(ProcessName::web(), "serve"), (ProcessName::release(), "npm run migrate")];
    let processes = processes.map(|(name, line)| (name, Process { command: line.into() }));
    build(&mut scene.state, scene.now, processes.into(), ReleaseSettings::default());
    for known in [None, Some("prisma migrate deploy")] {
        scene.observed.migrate_command = known.map(Into::into);
        let fix = &scene.findings()[0].fix;
        assert!(fix.contains("has a release command") && !fix.contains("release="), "{fix}");
    }
}

#[test]
fn links_with_http_are_right_for_an_app_without_https() {
    let mut scene = Scene::new();
    scene.observed.symptoms.insert(Symptom::InsecureUrl { url: "http://shop/a.js".into() });
    assert_eq!(scene.ids(), "");
}

#[test]
fn a_folder_that_the_app_may_not_create_replaces_the_guess_about_its_database() {
    let mut scene = Scene::new();
    scene.observed.symptoms.extend([Symptom::DatabaseFolderMissing, Symptom::FolderRefused { path: "/data".into() }]);
    assert_eq!(scene.ids(), "no_volume:/data");
    assert!(scene.findings()[0].fix.contains("volume.data=/data "), "{:?}", scene.findings());
}

#[test]
fn a_file_that_the_app_may_not_open_is_named() {
    let mut scene = Scene::new();
    scene.observed.symptoms.extend(Symptom::in_output("PermissionError: [Errno 13] Permission denied: '/data/a.db'"));
    assert_eq!(scene.ids(), "permission_denied:/data/a.db");
    assert!(scene.findings()[0].fix.contains("settings set volume."), "{:?}", scene.findings());
}

#[test]
fn the_default_driver_of_an_attached_database_may_be_missing_because_the_url_names_none() {
    for (content, names_scheme) in [(Some(Content::Unknown), true), (None, false)] {
        let mut scene = Scene { content, ..Scene::new() };
        scene.observed.symptoms.insert(Symptom::MissingModule { name: "psycopg2".into() });
        assert_eq!(scene.findings()[0].fix.contains("postgresql+asyncpg://"), names_scheme);
    }
}
