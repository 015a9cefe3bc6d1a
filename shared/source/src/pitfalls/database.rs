//! Builds that need the database. They run on any host, apart from the app's network, so they cannot reach it.

use pontoon_api::manifest::Manifest;

use crate::inspect::Inspection;
use crate::languages::node;
use crate::note::Note;

/// Parts of the commands that change a database's schema.
const MIGRATIONS: [&str; 16] = [
    "manage.py migrate",
    "db:migrate",
    "db:prepare",
    "db:setup",
    "db:schema:load",
    "artisan migrate",
    "doctrine:migrations:migrate",
    "alembic upgrade",
    "flask db upgrade",
    "prisma migrate deploy",
    "prisma db push",
    "drizzle-kit migrate",
    "drizzle-kit push",
    "payload migrate",
    "migrate:latest",
    "migration:run",
];
/// Of the commands and scripts that are followed.
const MOST_STEPS: usize = 500;

pub(super) fn note(files: &Inspection, manifest: &Manifest, language: &str) -> Option<Note> {
    if language == "rust" && checks_queries_online(files) {
        return Some(Note::startup(
            "sqlx's query! macros ask the database while the app is compiled, and builds cannot reach it. If the app uses them, run \
             `cargo sqlx prepare`, commit what it writes, and add SQLX_OFFLINE = \"true\" under [env] in pontoon.toml"
                .into(),
        ));
    }
    let (place, command) = migration(files, manifest, language)?;
    Some(Note::startup(format!(
        "{place} runs `{command}` during the build, and builds cannot reach a database. Take it out there, and add the line \
         `release: {command}` to a file named Procfile. That is the release command, which runs before each release"
    )))
}

fn checks_queries_online(files: &Inspection) -> bool {
    let has_server = |line: &str| line.starts_with("sqlx") && (line.contains("postgres") || line.contains("mysql"));
    files.text("Cargo.toml").is_some_and(|text| text.lines().any(has_server))
        && !files.has_folder(".sqlx")
        && !files.has_file("sqlx-data.json")
}

/// As in `python migrate.py` and `tsx db/migrate`.
fn runs_own_migration(words: &[&str]) -> bool {
    let [program, file, ..] = words else { return false };
    let name = file.rsplit('/').next().and_then(|name| name.split('.').next());
    ["python", "python3", "node", "tsx", "ts-node", "bun", "ruby", "php"].contains(program) && name == Some("migrate")
}

/// The first migration that the build reaches through shell scripts and those of package.json, and where it is written.
fn migration(files: &Inspection, manifest: &Manifest, language: &str) -> Option<(String, String)> {
    let scripts = node::scripts(files);
    let of_script = |name: &str| Some((format!("the script {name} of package.json"), scripts.get(name)?.as_str()));
    let of_file = |path: &str| {
        Some((path.to_owned(), files.text(path).filter(|text| text.starts_with("#!") || path.ends_with(".sh"))?))
    };
    let mut steps =
        Vec::from_iter(manifest.build.command.as_deref().map(|line| ("the build command".to_owned(), line)));
    if language == "node" {
        let build = if scripts.contains_key("heroku-postbuild") { "heroku-postbuild" } else { "build" };
        let own = ["prebuild", build, "postbuild"].into_iter().filter(|_| manifest.build.command.is_none());
        steps.extend(own.chain(["postinstall"]).filter_map(of_script));
    }
    steps.extend(["bin/pre_compile", "bin/post_compile"].into_iter().filter_map(of_file));
    let mut at = 0;
    while let Some((place, text)) = steps.get(at).cloned().filter(|_| at < MOST_STEPS) {
        at += 1;
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        for command in
            lines.flat_map(|line| line.split(['&', ';', '|'])).map(|one| one.trim_matches([' ', '\t', '(', ')']))
        {
            let words = Vec::from_iter(command.split_whitespace());
            let is_known = MIGRATIONS.iter().any(|part| command.contains(part));
            if (is_known || runs_own_migration(&words)) && words.first() != Some(&"echo") {
                let script = words.iter().find(|word| scripts.contains_key(**word) && MIGRATIONS.contains(word));
                return Some((place, script.map_or_else(|| command.to_owned(), |name| format!("npm run {name}"))));
            }
            let runs_scripts = words.first().is_some_and(|first| node::SCRIPT_RUNNERS.contains(first));
            for word in words {
                let called =
                    of_file(word.trim_start_matches("./")).or_else(|| of_script(word).filter(|_| runs_scripts));
                steps.extend(called.filter(|called| steps.len() < MOST_STEPS && !steps.contains(called)));
            }
        }
    }
    None
}
