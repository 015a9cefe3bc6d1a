//! A property test: whatever the people of two projects do, in any order, none of them sees or changes what belongs to the other.
//!
//! Both use the same few names for their apps. Everything that somebody stores has a mark, and the test's own model says whose that is.

use std::collections::{BTreeMap, BTreeSet};

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::fixture::{Fixture, HERE, TOKEN, archive};

const PROJECTS: [&str; 2] = ["ours", "theirs"];
const APPS: [&str; 3] = ["one", "two", "three"];
const LISTS: [&str; 9] =
    ["apps", "projects", "domains", "builds", "services", "data", "status", "routes", "operations/recent"];
const PARTS: [&str; 6] = ["", "/env", "/labels", "/jobs", "/links", "/data"];

struct Agency {
    api: Fixture,
    /// The admin of each project has its name. `guest` is invited and removed.
    sessions: BTreeMap<&'static str, String>,
    guest_of: BTreeSet<&'static str>,
    /// The project of each app, and the marks that it has got since it was created.
    apps: BTreeMap<&'static str, (&'static str, Vec<String>)>,
    /// The marks of destroyed apps, by their last project.
    left: Vec<(&'static str, String)>,
    /// What has succeeded, so that the test fails if it only meets refusals.
    done: BTreeSet<&'static str>,
}

impl Agency {
    async fn new() -> Self {
        let (api, mut sessions) = (super::cluster().await, BTreeMap::new());
        for project in PROJECTS {
            api.ask("POST", "/v1/projects", Some(TOKEN), Some(json!({"project": project})), HERE).await;
            sessions.insert(project, api.person(project, json!({"projects": {project: "admin"}})).await);
        }
        sessions.insert("guest", api.person("guest", json!({"projects": {"default": "viewer"}})).await);
        Self { api, sessions, guest_of: [].into(), apps: [].into(), left: Vec::new(), done: [].into() }
    }

    fn is_member(&self, person: &str, project: &str) -> bool {
        person == project || (person == "guest" && self.guest_of.contains(project))
    }

    /// Returns whether it has succeeded. No answer may have a mark of a project that is not the person's.
    async fn ask(&self, person: &str, method: &str, path: &str, body: Option<Value>) -> bool {
        let answer = self.api.ask(method, &format!("/v1/{path}"), Some(&self.sessions[person]), body, HERE).await;
        let of_apps = self.apps.values().flat_map(|(project, marks)| marks.iter().map(move |mark| (project, mark)));
        let text = answer.body.to_string();
        for (project, mark) in of_apps.chain(self.left.iter().map(|(project, mark)| (project, mark))) {
            assert!(
                self.is_member(person, project) || !text.contains(mark),
                "{person} sees {mark} at {method} {path}: {text}"
            );
        }
        answer.status < 300
    }

    /// The apps of the other projects, as a cluster admin sees them.
    async fn foreign_to(&self, person: &str) -> Vec<Value> {
        let mut all = Vec::new();
        for (app, _) in self.apps.iter().filter(|(_, (project, _))| !self.is_member(person, project)) {
            for path in ["/env", "/labels", "/links"]
                .map(|part| format!("/v1/apps/{app}{part}"))
                .into_iter()
                .chain([format!("/v1/domains?app={app}")])
            {
                all.push(self.api.ask("GET", &path, Some(TOKEN), None, HERE).await.body);
            }
        }
        all
    }

    async fn step(&mut self, rng: &mut StdRng, mark: String) {
        let pick = |rng: &mut StdRng, all: &[&'static str]| *all.choose(rng).unwrap();
        let (person, project) = (pick(rng, &["ours", "theirs", "guest"]), pick(rng, &PROJECTS));
        let (app, other) = (pick(rng, &APPS), pick(rng, &APPS));
        let (path, member) = (format!("apps/{app}"), format!("projects/{project}/members/guest@example.org"));
        let (what, method, path, body) = match rng.random_range(0..13) {
            0..3 => ("create", "POST", "apps".to_owned(), Some(json!({"name": app, "project": project}))),
            3 => ("destroy", "DELETE", path, None),
            4 => ("variable", "PATCH", path + "/env", Some(json!({"set": {"SECRET": mark}}))),
            5 => ("label", "PATCH", path + "/labels", Some(json!({"set": {"note": mark}}))),
            6 => ("domain", "POST", path + "/domains", Some(json!({"domain": format!("{mark}.org")}))),
            7 => ("link", "PATCH", path + "/links", Some(json!({"set": {"other": {"app": other}}}))),
            8 => ("invite", "PUT", member, Some(json!({"role": "developer"}))),
            9 => ("remove", "DELETE", member, None),
            10 => return self.move_app(app, project).await,
            11 => ("take", "PUT", path + "/project", Some(json!({"project": project, "keep": true}))),
            _ => ("build", "POST", path + "/builds", Some(json!({"source": self.source_of(other).await}))),
        };
        let before = self.foreign_to(person).await;
        let is_done = self.ask(person, method, &path, body).await;
        let may = |app: &str| self.apps.get(app).is_some_and(|(project, _)| self.is_member(person, project));
        let is_allowed = match what {
            "create" => person == project && !self.apps.contains_key(app),
            "invite" | "remove" => person == project,
            "link" | "build" => may(app) && may(other),
            "take" => false,
            _ => may(app),
        };
        assert!(is_allowed || !is_done, "{person} could {method} {path}");
        // A destroyed app takes the links to it along, which somebody of both projects has made.
        assert!(
            what == "destroy" || self.foreign_to(person).await == before,
            "{person} has changed others by {method} {path}"
        );
        if is_done {
            self.note(what, app, project, mark);
        }
        for path in LISTS.map(str::to_owned).into_iter().chain(PARTS.map(|part| format!("apps/{other}{part}"))) {
            self.ask(person, "GET", &path, None).await;
        }
    }

    fn note(&mut self, what: &'static str, app: &'static str, project: &'static str, mark: String) {
        self.done.insert(what);
        match what {
            "create" => drop(self.apps.insert(app, (project, Vec::new()))),
            "destroy" => {
                let (project, marks) = self.apps.remove(app).unwrap();
                self.left.extend(marks.into_iter().map(|mark| (project, mark)));
            }
            "invite" => drop(self.guest_of.insert(project)),
            "remove" => drop(self.guest_of.remove(project)),
            _ => self.apps.get_mut(app).unwrap().1.push(mark),
        }
    }

    /// The explicit act of a cluster admin.
    async fn move_app(&mut self, app: &'static str, project: &'static str) {
        let (path, body) = (format!("/v1/apps/{app}/project"), json!({"project": project, "keep": true}));
        if self.api.ask("PUT", &path, Some(TOKEN), Some(body), HERE).await.status < 300 {
            self.apps.get_mut(app).unwrap().0 = project;
            self.done.insert("move");
        }
    }

    /// The digest of a new source of that app, which is no secret.
    async fn source_of(&self, app: &str) -> Value {
        let page = self.api.state().index().to_string();
        let (_, source) = self.api.upload(app, archive(&[("index.html", &page)])).await;
        source.get("digest").cloned().unwrap_or(json!("0".repeat(64)))
    }
}

#[tokio::test]
async fn the_people_of_two_projects_never_see_or_change_each_others_things() {
    let mut done = BTreeSet::new();
    for seed in 0..3 {
        let (mut agency, mut rng) = (Agency::new().await, StdRng::seed_from_u64(seed));
        for step in 0..150 {
            agency.step(&mut rng, format!("mark-{seed}-{step}-end")).await;
        }
        done.append(&mut agency.done);
    }
    let all = ["build", "create", "destroy", "domain", "invite", "label", "link", "move", "remove", "variable"];
    assert_eq!(done, all.into());
}
