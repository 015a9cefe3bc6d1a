use data_encoding::BASE64;

use super::*;
use crate::compose::{self, Project, Service};

const COOLIFY: &str = "
services:
  wiki:
    image: wiki
    environment:
      - SERVICE_URL_WIKI_3000
      - BASE=$SERVICE_URL_WIKI
      - PASSWORD=$SERVICE_PASSWORD_DB
      - MAIL=${MAIL:?}
      - HOME_OF_USER=$HOME
      - THEME=${THEME:-dark}
    volumes:
      - { type: bind, source: ./wiki.conf, target: /etc/wiki.conf, content: 'a = 1' }
  db:
    image: db
    environment: { PASSWORD: $SERVICE_PASSWORD_DB }
";

const DOKPLOY: &str = r#"
[variables]
main_domain = "${domain}"
password = "${password:20}"
[[config.domains]]
serviceName = "wiki"
port = 3000
host = "${main_domain}"
[config.env]
PASSWORD = "${password}"
BASE = "http://${main_domain}"
[[config.mounts]]
filePath = "wiki.conf"
content = "password = ${password}"
"#;

fn coolify(compose: &str) -> Definition {
    Definition::Coolify { base64: BASE64.encode(compose.as_bytes()), port: None }
}

fn dokploy(settings: &str) -> Definition {
    let compose = "services: { wiki: { image: wiki, env_file: .env, volumes: ['../files/wiki.conf:/etc/wiki.conf'] } }";
    Definition::Dokploy { compose: compose.into(), settings: settings.into() }
}

fn values(pairs: &[(&str, &str)]) -> Values {
    pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
}

fn deploy(
    definition: &Definition,
    stored: &Values,
    given: &[(&str, &str)],
    domains: &[(&str, &str)],
) -> Result<(Rendered, Project), String> {
    let all = stored.clone().into_iter().chain(values(given)).collect();
    let hosts = std::sync::Arc::new("apps.test".to_owned());
    let options = Options { stored: all, hosts, ..Options::new("docs".parse().unwrap(), Values::new()) };
    let setting = Setting { options: &options, domains: &values(domains), temporary: &std::env::temp_dir() };
    let loading = || {
        let mut rendered = definition.render(&setting)?;
        rendered.complete(&setting, values(given).keys())?;
        let project = compose::load(&rendered.upload, &rendered.upload.settings.file, &rendered.options)?;
        project.check_values()?;
        rendered.generated.extend(project.generated.clone());
        anyhow::Ok((rendered, project))
    };
    loading().map_err(|error| format!("{error:#}"))
}

fn service<'a>(project: &'a Project, name: &str) -> &'a Service {
    project.services.iter().find(|service| service.name == name).unwrap()
}

#[test]
fn a_template_of_coolify_gets_its_address_and_one_password_for_all() {
    let (first, project) = deploy(&coolify(COOLIFY), &Values::new(), &[("MAIL", "a$b")], &[]).unwrap();
    let (wiki, password) = (service(&project, "wiki"), &first.generated["SERVICE_PASSWORD_DB"]);
    let found = ["BASE", "MAIL", "HOME_OF_USER", "THEME", "PASSWORD"].map(|name| wiki.variables()[name].clone());
    assert_eq!(found, ["https://docs-wiki.apps.test", "a$b", "", "dark", password]);
    assert_eq!((password.len(), &service(&project, "db").variables()["PASSWORD"]), (32, password));
    assert!(wiki.is_web() && wiki.image.dockerfile.contains("pontoon.port=\"3000\"") && wiki.image.copies.len() == 1);

    let (again, project) =
        deploy(&coolify(COOLIFY), &first.generated, &[("MAIL", "x")], &[("", "wiki.example.org")]).unwrap();
    let variables = service(&project, "wiki").variables();
    assert_eq!((&variables["PASSWORD"], &*variables["BASE"]), (password, "https://wiki.example.org"));
    let address = &service(&project, "wiki").exposure.as_ref().unwrap().addresses[0];
    assert_eq!((again.generated.len(), address.domain.host(), address.is_default), (0, "wiki.example.org", false));
}

#[test]
fn a_template_of_dokploy_keeps_generated_values_out_of_its_image() {
    let (first, project) = deploy(&dokploy(DOKPLOY), &Values::new(), &[], &[]).unwrap();
    let (wiki, password) = (service(&project, "wiki"), &first.generated["password"]);
    let variables = wiki.variables();
    assert_eq!(
        (password.len(), &variables["PASSWORD"], &*variables["BASE"]),
        (20, password, "http://docs-wiki.apps.test")
    );
    assert!(variables.values().any(|value| *value == format!("password = {password}")));
    assert!(wiki.is_web() && wiki.image.copies.is_empty());
    assert_eq!(
        service(&deploy(&dokploy(DOKPLOY), &first.generated, &[], &[]).unwrap().1, "wiki").variables(),
        variables
    );
}

#[test]
fn mistakes_are_named() {
    let doubling: String = (1..40).map(|n| format!("v{n:02} = \"${{v{0:02}}}${{v{0:02}}}\"\n", n - 1)).collect();
    let needing_a_token = Definition::Dokploy {
        compose: "services: { a: { image: a, environment: ['T=${TOKEN:?}'] } }".into(),
        settings: "variables.key = '${jwt:key}'\nconfig.env.TOKEN = ''".into(),
    };
    let mail: &[_] = &[("MAIL", "x")];
    for (definition, given, domains, reason) in [
        (coolify(COOLIFY), &[][..], &[][..], "add --set MAIL=VALUE"),
        (coolify(COOLIFY), &[("MAIL", "x"), ("MALE", "x")], &[], "it has no variable MALE"),
        (coolify(COOLIFY), mail, &[("db", "db.example.org")], "these have one: wiki"),
        (needing_a_token, &[], &[], "add --set TOKEN=VALUE"),
        (coolify("["), &[], &[], "not valid YAML"),
        (dokploy("["), &[], &[], "template.toml is not valid"),
        (dokploy("[variables]\na = '${b}'\nb = '${a}'"), &[], &[], "refers to itself"),
        (dokploy("[variables]\na = '${password:999999999}'"), &[], &[], "is too long"),
        (dokploy(&format!("[variables]\nv00 = 'x'\n{doubling}")), &[], &[], "has more than"),
    ] {
        let error = deploy(&definition, &Values::new(), given, domains).err().unwrap_or_default();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn both_catalogues_are_read_and_no_name_leaves_its_folder() {
    let names =
        |text: &str| catalogue("s", text).map(|all| Vec::from_iter(all.into_iter().map(|one| one.template.name))).ok();
    assert_eq!(names("\u{feff}{\"wiki\": {\"compose\": \"\", \"port\": \"80\"}, \"broken\": 1}").unwrap(), ["wiki"]);
    assert_eq!(names(r#"[{"id": "wiki"}, {"id": "../admin"}, {"id": "a?b"}, {}]"#).unwrap(), ["wiki"]);
    assert_eq!([names("<html>"), names("[]"), names("{}")], [None, None, None]);
}
