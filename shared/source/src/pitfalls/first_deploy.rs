//! What a new app probably needs, and nothing in its source asks for. These are guesses, so all but one end once the app has been live.

use pontoon_api::manifest::Manifest;
use pontoon_kit::dockerfile::Dockerfile;
use pontoon_model::{ProcessName, Runtime};

use super::packages::{LOCAL_FILES, MAPPERS, Packages, SERVERS};
use crate::procfile::Commands;
use crate::{History, Inspection, Note, own_image, ruby};

/// A file of the framework, a file or folder with migrations, and the command that runs them.
const MIGRATIONS: [(&str, &str, &str); 8] = [
    ("manage.py", "manage.py", "python manage.py migrate"),
    ("config/database.yml", "db/schema.rb", "bundle exec rails db:prepare"),
    ("Gemfile", "db/migrate", "bundle exec rake db:migrate"),
    ("artisan", "database/migrations", "php artisan migrate --force"),
    ("bin/console", "migrations", "php bin/console doctrine:migrations:migrate --no-interaction"),
    ("migrations/alembic.ini", "migrations", "flask db upgrade"),
    ("alembic.ini", "alembic.ini", "alembic upgrade head"),
    ("package.json", "prisma/migrations", "npx prisma migrate deploy"),
];
/// In settings and code: where an app writes to its own disk.
const SQLITE: [&str; 2] = ["backends.sqlite3", "sqlite:///"];
const UPLOAD_SETTINGS: [&str; 2] = ["MEDIA_ROOT", "UPLOAD_FOLDER"];
/// They read `DATABASE_URL`, or what is derived from it, without naming it.
const READERS: [&str; 5] = ["dj_database_url", "env.db", "django_heroku", "django_on_heroku", "PGHOST"];

pub(crate) struct NewApp<'a> {
    pub(crate) files: &'a Inspection,
    pub(crate) manifest: &'a Manifest,
    pub(crate) history: &'a History,
    /// `static` for all whose result is a site.
    pub(crate) language: &'a str,
    pub(crate) commands: &'a Commands,
}

pub(crate) fn notes(app: &NewApp<'_>) -> Vec<Note> {
    if app.manifest.service.is_some() || app.files.has_file(Runtime::COMPOSE_DOCKERFILE) {
        return Vec::new();
    }
    let mut notes = Vec::from_iter(app.unread_database());
    if app.history.live_has_web.is_some() {
        return notes;
    }
    notes.extend(app.example_variables());
    if app.language == "dockerfile" && app.commands.get(&ProcessName::web()).is_some_and(String::is_empty) {
        notes.extend(super::dockerfile::guessed_port(app.files, app.manifest));
    }
    if app.language != "static" {
        let packages = Packages::of(app.files);
        notes.extend(app.databases(&packages));
        let others = [
            app.local_files(&packages),
            app.migrations(),
            app.allowed_hosts(),
            app.auth_js(&packages),
            app.rails_key(),
            app.rails_mode(),
        ];
        notes.extend(others.into_iter().flatten());
    }
    notes
}

impl NewApp<'_> {
    fn has_variable(&self, name: &str) -> bool {
        self.history.variables.contains(name) || self.manifest.env.contains_key(name)
    }

    fn python_code(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.texts().filter(|(path, _)| path.ends_with(".py"))
    }

    /// One note for each variable: drivers for several SQL databases are alternatives.
    fn databases(&self, packages: &Packages) -> Vec<Note> {
        let app = self.history.app.as_ref().map_or("APP", |app| app.as_str());
        let frameworks = [("artisan", "Laravel"), ("manage.py", "Django")];
        let framework = frameworks.into_iter().find(|(file, _)| self.files.has_file(file)).map(|(_, name)| name);
        let (mut notes, mut named) = (Vec::new(), Vec::new());
        let of_servers = SERVERS.map(|(kind, name, variable, drivers)| (kind, name, variable, packages.find(drivers)));
        let of_any = ("postgres", "a SQL database", "DATABASE_URL", packages.find(MAPPERS).or(framework));
        for (kind, name, variable, evidence) in of_servers.into_iter().chain([of_any]) {
            let Some(evidence) = evidence.filter(|_| !self.has_variable(variable) && !named.contains(&variable)) else {
                continue;
            };
            named.push(variable);
            let service = if variable == "DATABASE_URL" { "db" } else { kind };
            notes.push(Note::warning(format!(
                "the app depends on {evidence}, so it may need {name}, and none is attached. `pontoon db create {kind} {app}-{service} --attach \
                 {app}` sets {variable}; check that the app reads that"
            )));
        }
        notes
    }

    fn has_volume(&self) -> bool {
        !self.manifest.settings().volumes.is_empty()
            || ruby::sqlite_folder(self.files).is_some()
            || (self.language == "dockerfile" && !own_image::volumes(self.files, self.manifest).is_empty())
    }

    /// Such an app goes live, and writes to a file while its database stays empty.
    fn unread_database(&self) -> Option<Note> {
        let is_for_database =
            |name: &&str| ["DATABASE", "DB", "PG", "POSTGRES", "SQL"].iter().any(|start| name.starts_with(start));
        let variables = self.history.variables.iter().chain(self.manifest.env.keys()).map(String::as_str);
        let mut readers = variables.filter(is_for_database).chain(READERS);
        let is_unread = self.has_variable("DATABASE_URL")
            && !self.has_volume()
            && SQLITE.iter().any(|word| self.mentions_in_code(word))
            && !readers.any(|reader| self.mentions_in_code(reader));
        is_unread.then(|| {
            Note::warning(
                "the app uses SQLite and does not seem to read DATABASE_URL, so it may write to a file that is lost at each deploy and \
                 restart. Set the variables that its own settings read; `pontoon db url` has the values"
                    .into(),
            )
        })
    }

    fn local_files(&self, packages: &Packages) -> Option<Note> {
        let has_sqlite = !self.has_variable("DATABASE_URL") && SQLITE.iter().any(|word| self.mentions_in_code(word));
        let mut evidence = Vec::from_iter(has_sqlite.then_some("SQLite"));
        evidence.extend(UPLOAD_SETTINGS.into_iter().filter(|word| self.mentions_in_code(word)));
        let has_server =
            SERVERS.iter().any(|server| packages.find(server.3).is_some()) || packages.find(MAPPERS).is_some();
        let is_plain_php = self.language == "php" && !has_server && !self.files.has_file("artisan");
        // Rails says itself whether SQLite is only for development.
        let is_for_development = |name: &str| name == "sqlite3" && self.files.has_file("config/database.yml");
        let package = packages.find(LOCAL_FILES).filter(|name| !is_for_development(name)).or(self.active_storage());
        evidence.extend(package.filter(|name| !(has_sqlite && name.contains("sqlite"))));
        let evidence = match evidence.join(" and ").as_str() {
            _ if self.has_volume() => return None,
            "" if is_plain_php => "if the app keeps data in files, these are".to_owned(),
            "" => return None,
            what => format!("the app uses {what}, and so may keep data in files. These are"),
        };
        Some(Note::warning(format!(
            "{evidence} lost at each deploy and restart, unless their folder is a volume: add data = {{ path = \"/app/FOLDER\" }} under \
             [volumes] in pontoon.toml"
        )))
    }

    fn active_storage(&self) -> Option<&'static str> {
        let is_local =
            self.files.text("config/environments/production.rb")?.contains("active_storage.service = :local");
        let has_tables = self.files.names_in("db/migrate").any(|name| name.contains("active_storage"));
        (is_local && has_tables).then_some("Active Storage")
    }

    fn mentions_in_code(&self, word: &str) -> bool {
        let is_code = |line: &&str| !line.trim_start().starts_with('#');
        self.python_code().any(|(_, code)| code.lines().filter(is_code).any(|line| line.contains(word)))
    }

    fn migrations(&self) -> Option<Note> {
        let has = |path: &str| self.files.has_file(path) || self.files.has_folder(path);
        let scripts = crate::node::scripts(self.files);
        let known = MIGRATIONS.into_iter().find(|(framework, migrations, _)| has(framework) && has(migrations));
        let script = ["db:migrate", "migrate"].into_iter().find(|name| scripts.contains_key(*name));
        let command = known.map(|(.., command)| command.to_owned()).or(script.map(|name| format!("npm run {name}")))?;
        let migrates = |text: &str| {
            ["migrat", "db:prepare", "db upgrade", "alembic", "db push"].iter().any(|word| text.contains(word))
        };
        let is_started = |path: &str| self.commands.values().any(|line| line.contains(path));
        let in_scripts = self.files.texts().any(|(path, text)| is_started(path) && migrates(text));
        let in_start = scripts.iter().any(|(name, line)| name.ends_with("start") && migrates(line));
        // A script in an image may do it.
        let dockerfile = self.files.text(own_image::path_of(self.files, self.manifest));
        let in_image =
            |text: &str| migrates(text) || ["ENTRYPOINT", ".sh", "supervisor"].iter().any(|word| text.contains(word));
        let is_done = (self.language == "dockerfile" && dockerfile.is_none_or(in_image))
            || self.commands.contains_key(&ProcessName::release())
            || self.commands.values().any(|line| migrates(line))
            || in_scripts
            || in_start
            || super::database::migration(self.files, self.manifest, self.language).is_some();
        (!is_done).then(|| {
            Note::warning(format!(
                "nothing runs the app's migrations. If it uses a database, add the line `release: {command}` to a file named Procfile"
            ))
        })
    }

    /// Django answers 400 for other host names.
    fn allowed_hosts(&self) -> Option<Note> {
        let mut found = None;
        for (path, code) in self.python_code().filter(|_| self.files.has_file("manage.py")) {
            if code.contains("django_heroku") || code.contains("django_on_heroku") || code.contains("PONTOON_DOMAIN") {
                return None;
            }
            for (at, _) in code.match_indices("ALLOWED_HOSTS =") {
                let value = code[at..].split_once('=')?.1.split("\n\n").next()?;
                let value = value.split_inclusive([']', ')']).next()?;
                let mut quoted = value.split(['"', '\'']).skip(1).step_by(2);
                let variable = quoted
                    .clone()
                    .find(|word| word.len() > 3 && !word.contains(|sign: char| sign.is_lowercase() || sign == '.'));
                if quoted.any(|word| word == "*") || variable.is_some_and(|name| self.has_variable(name)) {
                    return None;
                }
                found = Some((path, variable.or(found.and_then(|(_, before)| before))));
            }
        }
        Some(Note::warning(match found? {
            (path, Some(name)) => {
                format!(
                    "{path} answers 400 for host names that are not in {name}; set that to the app's with `pontoon env set`"
                )
            }
            (path, None) => format!(
                "{path} answers 400 for host names that are not in ALLOWED_HOSTS; add the app's there, which it gets as PONTOON_DOMAIN"
            ),
        }))
    }

    /// It finds its address by itself only on Vercel.
    fn auth_js(&self, packages: &Packages) -> Option<Note> {
        let is_set = ["AUTH_URL", "AUTH_TRUST_HOST", "NEXTAUTH_URL"].iter().any(|name| self.has_variable(name));
        packages.find("next-auth").filter(|_| !is_set).map(|_| {
            Note::warning(
                "next-auth signs nobody in until NEXTAUTH_URL is the app's URL; set that with `pontoon env set`".into(),
            )
        })
    }

    fn is_rails(&self) -> bool {
        self.files.has_file("config/environments/production.rb")
    }

    fn is_set_in_image(&self, text: &str) -> bool {
        let dockerfile =
            self.files.text(own_image::path_of(self.files, self.manifest)).filter(|_| self.language == "dockerfile");
        // What a RUN line sets holds only for that line.
        let lines = dockerfile.and_then(|text| Dockerfile::parse(text).ok());
        lines
            .is_some_and(|lines| ["ENV", "CMD"].iter().flat_map(|name| lines.all(name)).any(|line| line.contains(text)))
    }

    fn rails_key(&self) -> Option<Note> {
        let is_set = ["RAILS_MASTER_KEY", "SECRET_KEY_BASE"]
            .iter()
            .any(|name| self.has_variable(name) || self.is_set_in_image(name));
        (self.is_rails() && !is_set && !self.files.has_file("config/master.key")).then(|| {
            Note::warning(
                "Rails does not start without its secret. With `pontoon env set`, set RAILS_MASTER_KEY to the content of config/master.key, \
                 or SECRET_KEY_BASE to a long random text"
                    .into(),
            )
        })
    }

    fn rails_mode(&self) -> Option<Note> {
        let is_set =
            self.has_variable("RAILS_ENV") || self.is_set_in_image("RAILS_ENV") || self.is_set_in_image("production");
        (self.is_rails() && self.language == "dockerfile" && !is_set).then(|| {
            Note::warning(
                "unless the base image sets RAILS_ENV, Rails runs in development mode and refuses its host name; `pontoon env set \
                 RAILS_ENV=production` changes that"
                    .into(),
            )
        })
    }

    fn example_variables(&self) -> Option<Note> {
        let (file, text) =
            [".env.example", ".env.sample"].into_iter().find_map(|file| Some((file, self.files.text(file)?)))?;
        let names = text.lines().filter_map(|line| Some(line.split_once('=')?.0.trim()));
        let is_name =
            |name: &&str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let mut missing = Vec::from_iter(names.filter(is_name).filter(|name| !self.has_variable(name)));
        missing.dedup();
        (!missing.is_empty()).then(|| {
            Note::info(format!(
                "{file} has variables that are not set: {}. Set those that the app needs with `pontoon env set`",
                crate::listed(&missing)
            ))
        })
    }
}
