use std::sync::Arc;

use pontoon_api::states::ValueSource;
use pontoon_model::AddressChoices;

use crate::compose::tests::{FILE, tree};
use crate::compose::{Found, HostNames, Options, Project, Service, Values, load};

const HASH: &str = "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";
const DOCKERFILE: (&str, &str) = ("Dockerfile", "FROM node\nEXPOSE 3000");

fn new_project() -> Options {
    Options { hosts: Arc::new("b.org".to_owned()), ..Options::of_new_project("shop".parse().unwrap(), Values::new()) }
}

fn try_with(options: &Options, yaml: &str, files: &[(&str, &str)]) -> Result<Project, String> {
    load(&tree(yaml, files), FILE.as_ref(), options).map_err(|error| format!("{error:#}"))
}

fn plan(yaml: &str, files: &[(&str, &str)]) -> Project {
    try_with(&new_project(), yaml, files).unwrap()
}

fn service<'a>(project: &'a Project, name: &str) -> &'a Service {
    project.services.iter().find(|service| service.name == name).unwrap()
}

/// Each as `SERVICE DOMAIN PORT`, with `stripped` for a prefix.
fn addresses(project: &Project) -> Vec<String> {
    let mut all = Vec::new();
    for (name, exposure) in project.services.iter().filter_map(|one| Some((&one.name, one.exposure.as_ref()?))) {
        for address in &exposure.addresses {
            let port = address.forwarding.port.or(exposure.port).map_or("-".into(), |port| port.to_string());
            let stripped = if address.forwarding.strips_prefix { " stripped" } else { "" };
            all.push(format!("{name} {} {port}{stripped}", address.domain));
        }
    }
    all.sort();
    all
}

fn with_source(project: &Project, source: ValueSource) -> Vec<&str> {
    project.values.iter().filter(|value| value.source == source).map(|value| &*value.name).collect()
}

/// A service with `ports`, a router and these labels.
fn labelled(labels: &[&str]) -> Project {
    let labels = [&["traefik.http.routers.r.rule=Host(`admin.example.org`)"], labels].concat();
    plan(&format!("services: {{ a: {{ image: a, ports: [80], labels: {} }} }}", serde_json::json!(labels)), &[])
}

fn choices(public: &[&str], private: &[&str]) -> AddressChoices {
    let public = public.iter().map(|text| text.parse().unwrap()).collect();
    AddressChoices { public, private: private.iter().map(|name| name.to_string()).collect() }
}

const ROUTED: &str = "services:
  web:
    image: web
    environment: { ORIGIN: 'https://${DOMAIN}' }
    labels:
      traefik.http.routers.web.rule: Host(`${DOMAIN:?}`) && !PathPrefix(`/api`)
      traefik.http.services.web.loadbalancer.server.port: 5173
  api:
    image: api
    deploy:
      labels:
        - traefik.http.routers.api.rule=Host(`${DOMAIN}`) && PathPrefix(`/api/`)
        - traefik.http.routers.api.middlewares=strip@docker,redirect-to-https@file
        - traefik.http.routers.api.service=api
        - traefik.http.middlewares.strip.stripprefix.prefixes=/api
        - traefik.http.services.api.loadbalancer.server.port=3000
        - traefik.http.routers.ws.rule=Host(`ws.${DOMAIN}`)
        - traefik.http.routers.ws.service=ws
        - traefik.http.services.ws.loadbalancer.server.port=3001
networks: { dokploy-network: { external: true } }";

#[test]
fn routers_share_a_host_name_and_its_variable_follows_the_chosen_one() {
    let project = plan(ROUTED, &[]);
    let expected = ["api shop-web.b.org/api 3000 stripped", "api ws.shop-web.b.org 3001", "web shop-web.b.org 5173"];
    assert_eq!((addresses(&project), &project.notes), (expected.map(String::from).into(), &Vec::new()));
    assert_eq!(service(&project, "web").variables()["ORIGIN"], "https://shop-web.b.org");
    assert!(service(&project, "api").manifest.contains("other_ports = [3000]"));

    let project = try_with(&Options { choices: choices(&["=s.io"], &[]), ..new_project() }, ROUTED, &[]).unwrap();
    assert_eq!(addresses(&project), ["api s.io/api 3000 stripped", "api ws.s.io 3001", "web s.io 5173"]);
    assert_eq!(service(&project, "web").variables()["ORIGIN"], "https://s.io");
    assert_eq!(project.addresses, choices(&["web=s.io"], &[]));
}

#[test]
fn a_host_name_of_the_file_is_used_unless_it_is_an_example_or_taken() {
    struct Taken;
    impl HostNames for Taken {
        fn base_domain(&self) -> &str {
            "b.org"
        }
        fn is_free(&self, host: &str) -> bool {
            host != "taken.io"
        }
    }
    let options = Options { hosts: Arc::new(Taken), ..new_project() };
    for (host, expected) in [
        ("shop.io", "shop.io"),
        ("${D:-shop.io}", "shop.io"),
        ("taken.io", "shop-a.b.org"),
        ("${D:-a.localhost}", "shop-a.b.org"),
        ("app.yourdomain.com", "shop-a.b.org"),
    ] {
        let yaml = format!("services: {{ a: {{ image: a, labels: ['traefik.http.routers.a.rule=Host(`{host}`)'] }} }}");
        assert_eq!(addresses(&try_with(&options, &yaml, &[]).unwrap()), [format!("a {expected} -")], "{host}");
    }
}

#[test]
fn a_service_that_is_routed_only_below_a_path_serves_no_other() {
    let project = plan(&ROUTED.replace("strip@docker,", "").replace("Host(`ws.${DOMAIN}`)", "Path(`/ws`)"), &[]);
    assert_eq!(service(&project, "api").exposure.as_ref().unwrap().admission.paths, ["/api", "/ws"]);
    assert_eq!(service(&project, "web").exposure.as_ref().unwrap().admission.paths, [""; 0]);
}

#[test]
fn passwords_and_allowlists_are_carried_over() {
    let users = format!("traefik.http.middlewares.m.basicauth.users=ann:{HASH},bob:{HASH}");
    let chain = "traefik.http.middlewares.c.chain.middlewares=m";
    let caddy_user = format!("caddy_0.basicauth.ann={HASH}");
    for (labels, expected) in [
        (vec![&*users, "traefik.http.routers.r.middlewares=m@docker"], "with the password of ann, bob"),
        (vec![&*users, chain, "traefik.http.routers.R.Middlewares=c"], "with the password of ann, bob"),
        // Coolify attaches it.
        (vec![&*users], "with the password of ann, bob"),
        (vec!["traefik.http.middlewares.m.ipAllowList.sourceRange=10.0.0.0/8, ::1"], "only from 10.0.0.0/8, ::1"),
        (vec![&*caddy_user], "with the password of ann"),
        (vec!["caddy.@out.not=remote_ip 10.0.0.0/8", "caddy.respond=@out 403"], "only from 10.0.0.0/8"),
        (vec!["caddy.@in.remote_ip=10.0.0.1", "caddy.reverse_proxy=@in {{upstreams 80}}"], "only from 10.0.0.1"),
    ] {
        let exposure = labelled(&labels).services.remove(0).exposure;
        assert_eq!(exposure.and_then(|exposure| exposure.restriction()).as_deref(), Some(expected), "{labels:?}");
    }
}

#[test]
fn a_protection_that_cannot_be_carried_over_keeps_the_service_private() {
    let other = format!("traefik.http.middlewares.n.basicauth.users=bob:{HASH}");
    let one = format!("traefik.http.middlewares.m.basicauth.users=ann:{HASH}");
    for (labels, why) in [
        (vec!["traefik.http.routers.r.middlewares=authelia@file"], "authelia@file is not defined"),
        (vec!["coolify.traefik.middlewares=sso@file"], "sso@file is not defined"),
        (vec!["traefik.http.middlewares.m.forwardauth.address=http://sso"], "(forwardauth)"),
        (vec!["traefik.http.middlewares.m.basicauth.usersfile=/users"], "(basicauth)"),
        (vec!["traefik.http.middlewares.m.plugin.crowdsec.enabled=true"], "(plugin)"),
        (vec!["traefik.http.middlewares.m.basicauth.users=ann:$apr1$salt$rest"], "write each $ of a hash as $$"),
        (vec!["traefik.http.middlewares.m.ipallowlist.sourcerange=lan"], "not an IP address"),
        (vec!["traefik.http.routers.r.middlewares=m", "traefik.http.middlewares.m.chain.middlewares=m,m"], "m is not"),
        (vec![&*one, &*other], "different passwords"),
        (vec!["traefik.http.routers.r.entrypoints=vpn"], "entry point vpn"),
        (vec!["traefik.http.routers.r.tls.options=mtls@file"], "client certificates"),
        (vec!["traefik.http.routers.r.rule=Host(`a.io`) && ClientIP(`10.0.0.0/8`)"], "keeps some requests"),
        (vec!["traefik.http.routers.r.rule=Host(`a.io`) && Header(`X-Key`, `k`)"], "more than their host names"),
        (vec!["traefik.http.routers.r.rule=Host(`a.io`) && !PathPrefix(`/admin`)"], "requests for /admin"),
        (vec!["traefik.http.routers.b.rule=Path(`/x`)", "traefik.http.routers.b.service=noop@internal"], "router b"),
        (vec!["caddy.forward_auth=sso:9091"], "forward_auth"),
        (vec!["caddy.respond=/admin 403"], "respond"),
    ] {
        let project = labelled(&labels);
        let is_named = project.notes.iter().any(|note| note.starts_with("a stays private") && note.contains(why));
        assert!(is_named && project.services[0].process.as_str() == "server", "{labels:?}: {:?}", project.notes);
    }
}

#[test]
fn only_a_protection_of_its_own_makes_such_a_service_public() {
    let yaml = "services: { a: { image: a, ports: [80], labels: [traefik.http.routers.r.middlewares=sso@file] } }";
    let is_web = |options: Options| try_with(&options, yaml, &[]).unwrap().services[0].is_web();
    assert!(!is_web(Options { choices: choices(&["a"], &[]), ..new_project() }));
    assert!(is_web(Options { guarded: ["a".into()].into(), ..new_project() }));
    let yaml = format!("services: {{ a: {{ image: a, ports: [80], labels: ['caddy.basicauth.ann={HASH}'] }} }}");
    assert!(!try_with(&Options { has_level_8: false, ..new_project() }, &yaml, &[]).unwrap().services[0].is_web());
}

#[test]
fn caddy_has_host_names_ports_and_prefixes() {
    let yaml = "services:
  web: { image: a, labels: { caddy: 'https://s.io, www.s.io', caddy.reverse_proxy: '{{upstreams 80}}' } }
  api:
    image: a
    labels: { caddy_0: s.io, caddy_0.handle_path: /v1/*, caddy_0.handle_path.0_reverse_proxy: '{{upstreams 90}}' }";
    assert_eq!(addresses(&plan(yaml, &[])), ["api s.io/v1 90 stripped", "web s.io 80", "web www.s.io 80"]);
}

#[test]
fn coolify_gives_addresses_values_and_files() {
    let yaml = "services:
  files:
    image: a
    exclude_from_hc: true
    environment:
      SERVICE_URL_FILES_9000:
      SERVICE_FQDN_CONSOLE_9001: ''
      KEY: ${SERVICE_PASSWORD_ADMIN}
      URLS: ${SERVICE_URL_FILES} ${COOLIFY_FQDN} ${SERVICE_URL_AUTH:-http://auth}
    volumes: [{ type: bind, source: ./conf/a.conf, target: /a.conf, content: '$kept' }]
  auth: { image: b }";
    let (files, project) = (tree(yaml, &[]), plan(yaml, &[]));
    assert_eq!(addresses(&project), ["files shop-files-9001.b.org 9001", "files shop-files.b.org 9000"]);
    let variables = service(&project, "files").variables();
    assert_eq!(variables["URLS"], "https://shop-files.b.org shop-files.b.org http://auth");
    assert_eq!(variables["SERVICE_FQDN_CONSOLE_9001"], "shop-files-9001.b.org");
    assert_eq!((variables["KEY"].len(), &project.generated["SERVICE_PASSWORD_ADMIN"]), (32, &variables["KEY"]));
    let mut packed = Vec::new();
    project.pack(1, &files, &mut packed).unwrap();
    let mut text = Vec::new();
    std::io::copy(&mut flate2::read::GzDecoder::new(&packed[..]), &mut text).unwrap();
    assert!(String::from_utf8_lossy(&text).contains("$kept"));
}

#[test]
fn only_the_service_that_visitors_come_to_is_proposed() {
    let tools = "grafana: { image: grafana, expose: [3000] }, db: { image: postgres, expose: [5432] }";
    for (services, expected) in [
        ("api: { build: . }, worker: { build: . }", &["api"][..]),
        ("api: { build: . }, web: { build: ., depends_on: [api] }", &["web"]),
        ("app: { build: . }, admin: { build: ., depends_on: [app] }", &["app"]),
        ("web: { build: . }, gate: { image: 'nginx:alpine' }", &["gate"]),
        ("api: { build: . }, web: { build: { context: ., args: { VITE_API_URL: $VITE_API_URL } } }", &["api", "web"]),
        ("one: { build: . }, two: { build: . }", &[]),
        ("web: { build: ., labels: [traefik.enable=false] }", &[]),
        ("web: { build: . }, api: { build: ., ports: [80] }", &["api", "web"]),
        ("app: { build: . }, gate: { build: ., ports: [80] }", &["gate"]),
    ] {
        let yaml = format!("services: {{ {services}, {tools} }}");
        let public = |project: Project| {
            Vec::from_iter(addresses(&project).iter().map(|line| line.split(' ').next().unwrap().to_owned()))
        };
        assert_eq!(public(plan(&yaml, &[DOCKERFILE])), expected, "{services}");
        let unseen = try_with(&Options { proposes: false, ..new_project() }, &yaml, &[DOCKERFILE]).unwrap();
        assert_eq!(public(unseen).is_empty(), !services.contains("ports"), "nobody has seen a plan: {services}");
    }
}

#[test]
fn a_choice_is_kept_and_one_for_an_unknown_service_is_refused() {
    let yaml = "services: { web: { build: ., expose: [81] }, mail: { image: m, ports: [8025] } }";
    let mut options = Options { choices: choices(&["web:82"], &["mail"]), ..new_project() };
    let first = try_with(&options, yaml, &[DOCKERFILE]).unwrap();
    assert_eq!(addresses(&first), ["web shop-web-82.b.org 82", "web shop-web.b.org 81"]);
    (options.compose.addresses, options.choices, options.proposes) =
        (first.addresses.clone(), choices(&[], &[]), false);
    assert_eq!(addresses(&try_with(&options, yaml, &[DOCKERFILE]).unwrap()), addresses(&first));
    options.choices = choices(&[], &["male"]);
    assert!(try_with(&options, yaml, &[DOCKERFILE]).err().unwrap().contains("no service \"male\"; the file has"));
}

const SECRETS: &str = "services:
  db: { image: 'pgvector/pgvector', environment: { POSTGRES_PASSWORD: '${DB_PASS:?}', POSTGRES_USER: $DB_USER } }
  web:
    image: web
    ports: [80]
    secrets: [cookie_key]
    environment:
      - JWT_SECRET=${JWT_SECRET}
      - SESSION_SECRET=${SESSION_SECRET:-change-me}
      - SETUP_TOKEN
      - SHOP_API_KEY=${SHOP_API_KEY:-}
      - STRIPE_SECRET_KEY=${STRIPE_SECRET_KEY}
      - ACME_API_KEY=${ACME_API_KEY:?from their page}
      - SMTP_PASSWORD=${SMTP_PASSWORD:-}
      - REDIS_PASSWORD=${REDIS_PASSWORD:-}
      - TOKEN_TTL=${TOKEN_TTL}
      - DATABASE_URL=${DATABASE_URL}
secrets: { cookie_key: { environment: COOKIES } }";

#[test]
fn a_secret_is_generated_if_only_the_project_uses_it_and_is_asked_for_otherwise() {
    let project = plan(SECRETS, &[]);
    let generated = ["COOKIES", "DB_PASS", "DB_USER", "JWT_SECRET", "SESSION_SECRET", "SETUP_TOKEN", "SHOP_API_KEY"];
    assert_eq!(with_source(&project, ValueSource::Generated), generated);
    assert_eq!(with_source(&project, ValueSource::Missing), ["STRIPE_SECRET_KEY"]);
    assert_eq!(with_source(&project, ValueSource::Required), ["ACME_API_KEY"]);
    assert_eq!(with_source(&project, ValueSource::Empty), ["REDIS_PASSWORD", "SMTP_PASSWORD"]);
    let url = format!("postgresql://app:{}@db:5432/app", project.generated["DB_PASS"]);
    assert_eq!(service(&project, "web").variables()["DATABASE_URL"], url);
    let refusal = project.check_values().unwrap_err().to_string();
    assert!(refusal.contains("project env set shop ACME_API_KEY=VALUE STRIPE_SECRET_KEY=VALUE"), "{refusal}");

    let mut stored = project.generated.clone();
    stored.extend([("ACME_API_KEY".into(), "k".into()), ("STRIPE_SECRET_KEY".into(), String::new())]);
    let variables = [("JWT_SECRET".into(), String::new())].into();
    let again = try_with(&Options { stored, variables, ..new_project() }, SECRETS, &[]).unwrap();
    assert!(again.check_values().is_ok() && again.generated.is_empty());
    assert_eq!(service(&again, "web").variables()["JWT_SECRET"], project.generated["JWT_SECRET"]);
}

#[test]
fn no_secret_is_made_up_for_data_that_may_have_another_one() {
    let of_1_1 = try_with(&Options::new("shop".parse().unwrap(), Values::new()), SECRETS, &[]).unwrap();
    assert!(of_1_1.generated.is_empty() && with_source(&of_1_1, ValueSource::Missing).contains(&"JWT_SECRET"));
    let options = Options { local_variables: ["DB_PASS".into()].into(), ..new_project() };
    assert!(with_source(&try_with(&options, SECRETS, &[]).unwrap(), ValueSource::Required).contains(&"DB_PASS"));

    let yaml = "services: { a: { image: a, env_file: .env } }";
    let first = plan(yaml, &[(".env", "APP_SECRET=own\nJWT_SECRET=")]);
    assert_eq!((first.used_variables["APP_SECRET"], first.services[0].variables()["JWT_SECRET"].len()), (true, 64));
    let options = Options { local_variables: ["APP_SECRET".into()].into(), ..new_project() };
    let pushed = try_with(&options, yaml, &[(".env.example", "APP_SECRET=")]).unwrap();
    assert_eq!(with_source(&pushed, ValueSource::Required), ["APP_SECRET"]);
}

#[test]
fn the_example_stands_in_for_a_missing_env_file() {
    let yaml = "services:
  web: { build: ., env_file: .env }
  db: { image: 'postgres:17', env_file: .env }";
    let example = "# php artisan key:generate\r\nAPP_KEY=\r\nAPP_URL=http://localhost:8000\r\nAPP_DEBUG=true\r\n\
        NODE_ENV=development\r\nnot a line\r\nTITLE=\"My own\"\r\nLOCALE=de\r\nHOOK=${APP_URL}/hook\r\n\
        DB_HOST=127.0.0.1\r\n\
        # openssl rand -hex 16\r\nVAULT_KEY=00\r\nPOSTGRES_PASSWORD=secret\r\nPOSTGRES_DB=store\r\n\
        MAIL_PASSWORD=null\r\n\
        DATABASE_URL=postgresql+asyncpg://u:p@localhost/x\r\nALLOWED_HOSTS=localhost\r\n";
    let options = Options { stored: [("EXTRA".into(), "1".into())].into(), ..new_project() };
    let project = try_with(&options, yaml, &[DOCKERFILE, (".env.example", example)]).unwrap();
    let mut found = service(&project, "web").variables().clone();
    let [key, vault, password] = ["APP_KEY", "VAULT_KEY", "POSTGRES_PASSWORD"].map(|name| found.remove(name).unwrap());
    assert_eq!((&key[..7], key.len(), vault.len(), password.len()), ("base64:", 51, 32, 32));
    let url = format!("postgresql+asyncpg://postgres:{password}@db:5432/store");
    let expected = [
        ("ALLOWED_HOSTS", "shop-web.b.org,web,localhost,127.0.0.1"),
        ("APP_URL", "https://shop-web.b.org"),
        ("DATABASE_URL", &url),
        ("DB_HOST", "db"),
        ("EXTRA", "1"),
        ("HOOK", "https://shop-web.b.org/hook"),
        ("LOCALE", "de"),
        ("POSTGRES_DB", "store"),
        ("TITLE", "My own"),
    ];
    assert_eq!(found, expected.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
    assert_eq!(with_source(&project, ValueSource::Empty), ["MAIL_PASSWORD"]);
}

#[test]
fn a_missing_folder_becomes_a_volume() {
    let project = plan("services: { a: { image: a, volumes: ['./ssl:/ssl:ro', '../files/data:/data'] } }", &[]);
    assert_eq!(Vec::from_iter(project.services[0].volumes.keys()), ["folder-files-data", "folder-ssl"]);
}

#[test]
fn a_file_that_only_adds_labels_is_merged_into_the_one_with_the_images() {
    let (file, labels) = ("docker-compose.dokploy.yml", "services: { a: { expose: [80] } }");
    let files = tree("services: { a: { image: a } }", &[(file, labels)]);
    let project = load(&files, &std::path::Path::new(FILE).with_file_name(file), &new_project()).unwrap();
    assert_eq!(addresses(&project), ["a shop-a.b.org 80"]);
}

#[test]
fn a_folder_is_deployed_with_its_compose_file_only_if_that_is_for_a_server() {
    let (built, helpers) = ("services: { a: { build: . } }", "services: { db: { image: db } }");
    let for_development = "services: { a: { build: ./a, volumes: ['./a/src:/src'] } }";
    for (yaml, others, expected) in [
        (built, &["compose.dev.yaml", "docker-compose.yml", "composer.yml"][..], ("compose.yaml", false, true)),
        (built, &["pontoon.toml"], ("compose.yaml", false, false)),
        (built, &["fly.toml"], ("compose.yaml", false, false)),
        (for_development, &[], ("compose.yaml", false, false)),
        (helpers, &["package.json"], ("compose.yaml", false, false)),
        (helpers, &["README.md", ".env"], ("compose.yaml", false, true)),
        (helpers, &["docker-compose.coolify.yml", "compose.prod.yml"], ("docker-compose.coolify.yml", false, true)),
        (helpers, &["compose.coolify.yml", "compose.dokploy.yml"], ("compose.coolify.yml", true, true)),
    ] {
        let names = Vec::from_iter(others.iter().chain(&["compose.yaml"]).map(|name| name.to_string()));
        let found = Found::among(&tree(yaml, &[]), "/home/shop".as_ref(), &names);
        assert_eq!((&*found.files[0], found.is_ambiguous, found.is_preferred), expected, "{others:?}");
        assert!(!found.files.iter().any(|name| name.contains("dev") || name.starts_with("composer")));
    }
}

#[test]
fn beside_routes_the_ports_of_tools_give_no_address_and_a_proxy_by_name_is_not_the_entrance() {
    let yaml = "services:
  app: { image: a, labels: { dokploy.domain: '${DOMAIN}', dokploy.port: 3000 } }
  tables: { image: dynamodb-admin, ports: ['8101:8101'] }";
    assert_eq!(addresses(&plan(yaml, &[])), ["app shop-app.b.org 3000"]);
    let chosen = try_with(&Options { choices: choices(&["tables"], &[]), ..new_project() }, yaml, &[]).unwrap();
    assert_eq!(addresses(&chosen), ["app shop-app.b.org 3000", "tables shop-tables.b.org 8101"]);

    let yaml = "services: { ai-proxy: { build: . }, landing: { build: . }, frontend: { build: . } }";
    let public = ["frontend shop-frontend.b.org -", "landing shop-landing.b.org -"];
    assert_eq!(addresses(&plan(yaml, &[DOCKERFILE])), public);
}

#[test]
fn an_app_gets_the_login_of_its_database_and_browsers_the_address_behind_a_port() {
    let yaml = "services:
  db: { image: postgres, environment: ['POSTGRES_USER=$PG_USER', 'POSTGRES_PASSWORD=${PG_PASS:-change-me}'] }
  engine: { build: ., expose: [7130] }
  web:
    build: { context: ., args: ['DATA_URL=${DATA_URL:-http://203.0.113.7:7130/v1}'] }
    environment: ['DB_USERNAME=${DB_USERNAME:-other}', 'DB_PASSWORD=$DB_PASSWORD', 'ANON_KEY=$ANON_KEY']";
    let project = plan(yaml, &[DOCKERFILE]);
    let (web, db) = (service(&project, "web").variables(), service(&project, "db").variables());
    assert_eq!((&web["DB_USERNAME"], &web["DB_PASSWORD"]), (&db["POSTGRES_USER"], &db["POSTGRES_PASSWORD"]));
    assert_eq!(db["POSTGRES_PASSWORD"], project.generated["PG_PASS"]);
    assert_eq!(with_source(&project, ValueSource::Missing), ["ANON_KEY"]);
    let url = project.values.iter().find(|value| value.name == "DATA_URL").unwrap();
    assert_eq!(url.detail, "https://shop-engine.b.org/v1");
}

#[test]
fn the_urls_of_an_example_do_not_lead_to_its_author_unnoticed() {
    let yaml = "services:
  web: { build: ., ports: [3000], env_file: .env, environment: { DATABASE_URL: 'sqlite:///data/db' } }
  api: { build: ., ports: [3000] }";
    let example = "API_URL=https://api.author.io\nCDN_URL=https://cdn.author.io/x\nDATABASE_URL=\n";
    let project = plan(yaml, &[DOCKERFILE, (".env.example", example)]);
    assert_eq!(service(&project, "web").variables()["API_URL"], "https://shop-api.b.org");
    assert_eq!(project.notes, ["as in the example, these lead to other hosts: CDN_URL (cdn.author.io)"]);
    assert!(project.check_values().is_ok());
}
