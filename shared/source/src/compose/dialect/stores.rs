//! The databases among the services, and the URLs at which the others reach them.

use pontoon_api::escaped::Escaped;

use super::survey::entries;
use super::{is_among, product_of, words};
use crate::compose::{Node, Values};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Engine {
    Postgres,
    Mysql,
    Redis,
    Mongo,
    Minio,
    Other,
}

const OTHERS: &str =
    "mssql rabbitmq clickhouse meili meilisearch neo4j influxdb couchdb elastic elasticsearch opensearch";

/// Each with the words that name it in images, services, variables and URLs, and the folder of its data.
const ENGINES: [(Engine, &str, &str); 6] = [
    (Engine::Postgres, "postgres postgresql postgis pgvector timescaledb pg", "/var/lib/postgresql"),
    (Engine::Mysql, "mysql mysql2 mariadb", "/var/lib/mysql"),
    (Engine::Redis, "redis valkey keydb dragonfly", "/var/lib/redis"),
    (Engine::Mongo, "mongo mongodb", "/data/db"),
    (Engine::Minio, "minio", "/var/lib/minio"),
    (Engine::Other, OTHERS, "/var/opt/mssql"),
];

impl Engine {
    fn named(word: &str) -> Option<Self> {
        ENGINES.iter().find(|(_, names, _)| is_among(word, names)).map(|(engine, ..)| *engine)
    }

    fn is_sql(self) -> bool {
        matches!(self, Self::Postgres | Self::Mysql)
    }
}

#[derive(Clone)]
pub(super) struct Store {
    pub(super) service: String,
    engine: Engine,
    /// With their variables as they are written.
    environment: Values,
    command: Vec<String>,
    has_env_file: bool,
}

impl Store {
    pub(super) fn of(name: &str, service: &Node) -> Option<Self> {
        let (mut service, mounts) = (service.clone(), service.value["volumes"].to_string());
        let product = words(product_of(service.value["image"].as_str().unwrap_or_default()));
        let is_tool = product.iter().any(|word| is_among(word, "exporter express commander backup mc insight"));
        let by_image = product.iter().find_map(|word| Engine::named(word)).filter(|_| !is_tool);
        let by_folder = ENGINES.iter().find(|(.., folder)| mounts.contains(&format!(":{folder}")));
        let text = |(key, value): (String, Node)| {
            let text = value.text().ok().flatten().unwrap_or(format!("${{{key}}}"));
            (key, text)
        };
        Some(Self {
            service: name.to_owned(),
            engine: by_image.or(by_folder.map(|(engine, ..)| *engine).filter(|engine| *engine != Engine::Mongo))?,
            environment: entries(service.take("environment")).into_iter().map(text).collect(),
            command: service.take("command").words(&mut Vec::new()).ok().flatten().unwrap_or_default(),
            has_env_file: service.take("env_file").is_set(),
        })
    }

    /// Whether this variable of its container is one of the server's own, as `POSTGRES_PASSWORD` is.
    pub(super) fn is_own_key(&self, key: &str) -> bool {
        let words = words(key);
        let is_of_other = words.iter().any(|word| is_among(word, "oidc openid ldap license smtp"));
        key == "PGPASSWORD" || !is_of_other && words.first().and_then(|word| Engine::named(word)) == Some(self.engine)
    }

    /// The first of these that it has.
    fn setting(&self, keys: &[&str], expand: &dyn Fn(&str) -> String) -> Option<String> {
        let of_env_file = |key| self.has_env_file.then(|| format!("${{{key}}}"));
        let texts = keys.iter().filter_map(|key| self.environment.get(*key).cloned().or_else(|| of_env_file(key)));
        texts.map(|text| expand(&text)).find(|value| !value.is_empty())
    }

    /// `sample` is an example of the URL, whose scheme names the app's driver.
    pub(super) fn url(&self, sample: Option<&str>, expand: &dyn Fn(&str) -> String) -> String {
        let get = |keys: &[&str]| self.setting(keys, expand);
        let (scheme, user, password, place) = match self.engine {
            Engine::Postgres => {
                let user = get(&["POSTGRES_USER"]).unwrap_or("postgres".into());
                let database = get(&["POSTGRES_DB"]).unwrap_or(user.clone());
                ("postgresql", user, get(&["POSTGRES_PASSWORD"]), format!("5432/{database}"))
            }
            Engine::Mysql => {
                let own = get(&["MYSQL_USER", "MARIADB_USER"]).zip(get(&["MYSQL_PASSWORD", "MARIADB_PASSWORD"]));
                let root = || Some("root".to_owned()).zip(get(&["MYSQL_ROOT_PASSWORD", "MARIADB_ROOT_PASSWORD"]));
                let (user, password) = own.or_else(root).unzip();
                let database = get(&["MYSQL_DATABASE", "MARIADB_DATABASE"]).unwrap_or_default();
                ("mysql", user.unwrap_or("root".into()), password, format!("3306/{database}"))
            }
            Engine::Mongo => {
                let database = get(&["MONGO_INITDB_DATABASE"]).unwrap_or("app".into());
                let user = get(&["MONGO_INITDB_ROOT_USERNAME"]).unwrap_or_default();
                ("mongodb", user, get(&["MONGO_INITDB_ROOT_PASSWORD"]), format!("27017/{database}?authSource=admin"))
            }
            Engine::Redis | Engine::Minio | Engine::Other => {
                let after = self.command.iter().skip_while(|word| *word != "--requirepass").nth(1);
                ("redis", String::new(), after.map(|text| expand(text)), "6379".to_owned())
            }
        };
        let scheme = sample.and_then(|sample| sample.split_once("://")).map_or(scheme, |(scheme, _)| scheme);
        let login = match password.filter(|password| !password.is_empty()) {
            Some(password) => format!("{}:{}@", Escaped(&user), Escaped(&password)),
            None if user.is_empty() => String::new(),
            None => format!("{}@", Escaped(&user)),
        };
        format!("{scheme}://{login}{}:{place}", self.service)
    }
}

/// A variable that says where a database is.
pub(super) struct Connection {
    /// `None` for any SQL database.
    engine: Option<Engine>,
    /// Otherwise it is only the host's name.
    pub(super) is_url: bool,
}

impl Connection {
    pub(super) fn named(variable: &str, sample: Option<&str>) -> Option<Self> {
        let words = words(variable);
        let (last, rest) = words.split_last()?;
        let is_url = is_among(last, "url uri dsn");
        let is_known = |word: &String| is_among(word, "database db direct sqlalchemy") || Engine::named(word).is_some();
        if rest.is_empty() || !rest.iter().all(is_known) || !(is_url || last == "HOST") {
            return None;
        }
        let engine = match sample.and_then(|sample| sample.split_once(':')).filter(|_| is_url) {
            // As `sqlite`, or `https` of an API.
            Some((scheme, _)) => Some(Engine::named(scheme.split('+').next()?)?),
            None => rest.iter().find_map(|word| Engine::named(word)),
        };
        (!matches!(engine, Some(Engine::Minio | Engine::Other))).then_some(Self { engine, is_url })
    }

    /// `None` unless exactly one fits.
    pub(super) fn store<'a>(&self, stores: &'a [Store]) -> Option<&'a Store> {
        let fits = |store: &&Store| self.engine.map_or(store.engine.is_sql(), |engine| engine == store.engine);
        // Jobs that set up a database use its image, too.
        let is_server = |store: &&Store| !words(&store.service).iter().any(|word| is_among(word, super::front::JOBS));
        let mut fitting = stores.iter().filter(fits).filter(is_server);
        fitting.next().filter(|_| fitting.next().is_none())
    }
}

/// For a variable with which an app logs in, such as `DB_PASSWORD`: what the file's only such service has in its place.
pub(super) fn login_of<'a>(variable: &str, stores: &'a [Store]) -> Option<(&'a Store, &'a str)> {
    let (owner, part) = variable.split_once('_')?;
    let (is_database, is_bucket) = (is_among(owner, "db database"), is_among(owner, "s3 aws minio"));
    let keys = match part {
        "PASSWORD" | "PASS" if is_database => "POSTGRES_PASSWORD MYSQL_PASSWORD MARIADB_PASSWORD",
        "USER" | "USERNAME" if is_database => "POSTGRES_USER MYSQL_USER MARIADB_USER",
        "NAME" | "DATABASE" if is_database => "POSTGRES_DB MYSQL_DATABASE MARIADB_DATABASE",
        "ACCESS_KEY" | "ACCESS_KEY_ID" if is_bucket => "MINIO_ROOT_USER",
        "SECRET_KEY" | "SECRET_ACCESS_KEY" if is_bucket => "MINIO_ROOT_PASSWORD",
        _ => return None,
    };
    let store = Connection { engine: is_bucket.then_some(Engine::Minio), is_url: false }.store(stores)?;
    let text = keys.split(' ').find_map(|key| store.environment.get(key))?;
    Some((store, text))
}
