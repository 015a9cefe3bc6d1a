use expect_test::expect;

use super::super::FileArgs;
use super::super::current::Facts;
use super::super::file::{self, ProjectFile};
use super::*;

const SHOP: &str = r#"project = "shop"

[databases.shop-db]
kind = "postgres"
version = 17

[apps.shop]
secrets = ["KEY"]
attach = { DATABASE_URL = "shop-db" }
domains = [
    "shop.example.org",
]
scale = { web = { count = 2, memory = "256M", cpu = 0.5 } }

[apps.api]
"#;

fn args() -> FileArgs {
    let file = file::NAME.into();
    FileArgs { file, project: None, secrets: None, no_domains: false, prune: false, share: Vec::new() }
}

/// A cluster on which all apps of the file are live.
fn running(text: &str) -> Current {
    let file: ProjectFile = toml::from_str(text).unwrap();
    let mut current = Current { exists: true, ..Current::without_project(&file.project) };
    for (name, app) in &file.apps {
        let attached = app.attach.iter().map(|(variable, attachment)| attachment.link(variable));
        let scale = |(process, scale): (_, &file::Scale)| {
            let pontoon_api::SetScale { count, memory, cpu, .. } = scale.request(process);
            let (count, memory, cpu) = (count.unwrap(), memory.unwrap(), cpu.unwrap());
            (process.clone(), pontoon_api::AppScale { count, sites: BTreeMap::new(), memory, cpu })
        };
        let facts = Facts {
            is_live: true,
            variables: Some(app.secrets.iter().chain(app.attach.keys()).cloned().collect()),
            links: attached.map(|link| (link.app.to_string(), link)).collect(),
            scale: app.scale.iter().map(scale).collect(),
            ..Facts::default()
        };
        current.facts.insert(name.clone(), facts);
        app.domains.iter().for_each(|domain| current.add_domain(domain.clone(), name.clone()));
    }
    Current { file, ..current }
}

fn planned(text: &str, args: &FileArgs, current: &Current) -> Plan {
    let secrets = [("KEY", "for all"), ("NEW", "for all"), ("API__KEY", "its own")];
    let secrets = secrets.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    plan(&Wanted::parse(text, secrets, args).unwrap(), current)
}

fn changes(plan: &Plan) -> String {
    plan.check().unwrap();
    plan.changes.iter().map(|change| format!("{change}\n")).collect()
}

#[test]
fn every_problem_of_the_file_is_named_with_its_line() {
    let text = r#"project = "shop"
[databases]
shop-db = { kind = "postgres", version = 18 }
jobs = { kind = "valkey", stream = true }
[apps.shop]
secrets = [
    "MISSING",
    "KEY=hunter2",
]
attach.KEY = "shop-db"
domains = ["new.example.org"]
[apps.new]
source = "nowhere"
domains = ["new.example.org", "shop.example.org"]
"#;
    expect![[r#"
        pontoon-project.toml cannot be applied; nothing was changed
          line 3: shop-db has PostgreSQL 17; first run `pontoon db upgrade shop-db --version 18`
          line 4: strict, stream and failover need replicas = 2
          line 7: the secret MISSING is missing; put MISSING=VALUE into a file for --secrets
          line 8: write only the name of a secret, such as API_KEY; PORT and PONTOON_… are reserved
          line 10: this would overwrite a secret; save its value, and run `pontoon env unset KEY --app shop`
          line 11: the domain new.example.org is also listed for new; remove one of them
          line 13: nowhere is not a folder; correct the path
          line 14: the domain shop.example.org belongs to shop; --prune moves it"#]]
    .assert_eq(&planned(text, &args(), &running(SHOP)).check().unwrap_err().to_string());
}

#[test]
fn an_unknown_key_is_named_with_its_line_and_no_line_is_quoted() {
    let error = |text: &str| Wanted::parse(text, BTreeMap::new(), &args()).err().unwrap().to_string();
    expect!["pontoon-project.toml, line 10: there is no key domans; did you mean domains?"]
        .assert_eq(&error(&SHOP.replace("domains", "domans")));
    assert!(error(&SHOP.replace("count", "cuont")).contains("line 13: write a number of servos, or a table"));
    expect!["pontoon-project.toml, line 8: this must be a sequence"]
        .assert_eq(&error(&SHOP.replace("[\"KEY\"]", "\"hunter2\"")));
}

#[test]
fn a_domain_moves_after_the_deploy_and_before_its_former_app_goes() {
    let (folder, prune) = (tempfile::tempdir().unwrap(), FileArgs { prune: true, ..args() });
    let plan_of = |text: &str| {
        let text = format!("project = 'shop'\n[apps.new]\nsource = {:?}\n{text}", folder.path());
        let current = running("project = 'shop'\n[apps.old]\ndomains = ['shop.example.org', '*.example.net']");
        changes(&planned(&text, &prune, &current)).replace(folder.path().to_str().unwrap(), "FOLDER")
    };
    expect![[r#"
        new: create the app
        new: prepare for the domain shop.example.org
        new: deploy FOLDER
        new: take over the domain shop.example.org from old
        old: remove the app
    "#]]
    .assert_eq(&plan_of("domains = ['shop.example.org']"));
    // A path, or a name below a wildcard, takes requests from the other app too.
    expect![[r#"
        new: create the app
        new: prepare for the domain a.example.net
        new: add the domain unused.example.com
        new: deploy FOLDER
        new: add the domain a.example.net
        new: add the domain shop.example.org/api
        old: remove the domain *.example.net
    "#]]
    .assert_eq(&plan_of(
        "domains = ['shop.example.org/api', 'a.example.net', 'unused.example.com']
        [apps.old]
        domains = ['shop.example.org']",
    ));
    let scaled_down = plan_of("domains = ['shop.example.org', '*.example.net']\n[apps.old]\nscale.web = 0");
    assert!(scaled_down.ends_with("from old\nold: scale web to 0 servos\n"), "{scaled_down}");
}

#[test]
fn changes_restart_an_app_together_or_are_refused() {
    let checked = |text: &str| {
        let (wanted, current) = (Wanted::parse(text, BTreeMap::new(), &args()).unwrap(), running(SHOP));
        let mut plan = plan(&wanted, &current);
        // As a dry run would say.
        plan.changes.iter_mut().for_each(|change| change.restarts = true);
        super::super::dry_run::check_restarts(&wanted, &current, &mut plan);
        plan.check().map_err(|error| error.to_string())
    };
    let edited = SHOP.replace("[\"KEY\"]", "[\"KEY\"]\nlinks.api = \"api\"").replace("256M", "1G");
    assert_eq!(checked(&edited), Ok(()));
    let refused = checked(&edited.replace("links.api", "settings.health = \"/up\"\nlinks.api")).unwrap_err();
    assert!(refused.ends_with("line 9: shop would restart twice; change its settings in an apply of its own"));
}

#[test]
fn a_plan_shows_no_secret() {
    let plan = planned(&SHOP.replace("[\"KEY\"]", "[\"KEY\", \"NEW\"]"), &args(), &running(SHOP));
    assert_eq!(changes(&plan), "shop: set the secrets NEW\n");
    assert!(!serde_json::to_string(&plan).unwrap().contains("for all"));
}

#[test]
fn what_the_file_omits_stays_and_pruning_removes_no_data() {
    let (mut current, text) = (running(&format!("{SHOP}[apps.files]")), "project = \"shop\"\n[apps.shop]");
    current.facts.get_mut(&"files".parse::<AppName>().unwrap()).unwrap().has_volumes = true;
    assert_eq!(changes(&planned(text, &args(), &current)), "");
    expect![[r#"
        Changes to shop:
          shop: remove the attachment DATABASE_URL
          shop: remove the domain shop.example.org
          api: remove the app

        Not in the file, and kept:
          shop: the secret KEY; only `pontoon env unset` removes it
          the database shop-db; only `pontoon db remove` removes it
          the app files, which has volumes; only `pontoon app remove` removes it
    "#]]
    .assert_eq(&planned(text, &FileArgs { prune: true, ..args() }, &current).to_string());
}

#[test]
fn staging_gets_its_own_names_and_secrets() {
    let project = "shop-staging".parse().unwrap();
    let current = Current { file: Current::without_project(&project).file, facts: BTreeMap::new(), ..running(SHOP) };
    let staging = FileArgs { project: Some(project), ..args() };
    let plan = planned(&format!("{SHOP}secrets = [\"KEY\"]"), &FileArgs { no_domains: true, ..staging }, &current);
    expect![[r#"
        shop-staging-db: create an empty postgres database
        shop-staging: create the app
        shop-staging-api: create the app
        shop-staging: scale web to 2 servos, 256M of memory, 0.5 cores
        shop-staging: attach shop-staging-db as DATABASE_URL
        shop-staging: set the secrets KEY
        shop-staging-api: set the secrets KEY
    "#]]
    .assert_eq(&changes(&plan));
    let values = plan.changes.iter().filter_map(|change| match &change.action {
        Action::Request(AppChange::Secrets(values)) => Some(values["KEY"].as_str()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(values), ["for all", "its own"]);
}

#[test]
fn a_hidden_command_is_no_change() {
    let text = "project = 'shop'\n[apps.api]\njobs.mail = { schedule = '@daily', command = 'true' }\n";
    let (mut current, api) = (running(&text.replace("true", "(hidden)")), "api".parse::<AppName>().unwrap());
    assert_eq!(planned(text, &args(), &current).changes.len(), 1);
    current.facts.get_mut(&api).unwrap().variables = None;
    assert_eq!(changes(&planned(text, &args(), &current)), "");
}
