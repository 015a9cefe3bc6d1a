//! Detects how a Ruby app starts: a Rack app such as Rails with its server, a program, or the site that Jekyll makes.

use std::collections::BTreeSet;

use pontoon_api::manifest::Manifest;

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::languages::rules::{Rules, Web};
use crate::languages::site;
use crate::languages::versions::{self, Wanted};

pub(crate) const RULES: Rules = Rules { language: "ruby", manifests: &["Gemfile"], files: &[], version, web };

/// Gems that serve Rack apps, and their commands.
const SERVERS: [(&str, &str); 5] = [
    // One process, unless the app says otherwise: Rails 7.1 would start one for each core of the host.
    ("puma", "bundle exec puma --port $PORT --workers ${WEB_CONCURRENCY:-0}"),
    ("falcon", "bundle exec falcon serve --bind http://0.0.0.0:$PORT"),
    ("unicorn", "bundle exec unicorn --host 0.0.0.0 --port $PORT"),
    ("thin", "bundle exec thin start --address 0.0.0.0 --port $PORT"),
    ("webrick", "bundle exec rackup --host 0.0.0.0 --port $PORT"),
];

/// Debian packages that gems need, besides those that the images have.
const PACKAGES: [(&str, &str); 6] = [
    ("charlock_holmes", "libicu-dev"),
    ("curb", "libcurl4-openssl-dev"),
    ("execjs", "nodejs"),
    ("mini_magick", "imagemagick"),
    ("rmagick", "libmagickwand-dev"),
    ("ruby-vips", "libvips"),
];

fn version(files: &Inspection) -> Option<Wanted> {
    let file = files.text(".ruby-version").and_then(|text| Wanted::of_file(text, ".ruby-version"));
    versions::first_available("ruby", [file, versions::from_asdf(files, "ruby"), in_gemfile(files.text("Gemfile")?)])
}

/// The version of a line such as `ruby "~> 3.3"`. Those that name a file mean one that is read anyway.
fn in_gemfile(gemfile: &str) -> Option<Wanted> {
    let rest = gemfile.lines().find_map(|line| line.trim().strip_prefix("ruby")?.strip_prefix([' ', '(']))?;
    let quoted = rest.split(['"', '\'']).skip(1).step_by(2);
    let versions: Vec<&str> =
        quoted.filter(|text| text.starts_with(|c: char| c.is_ascii_digit() || "<>=~".contains(c))).collect();
    (!versions.is_empty()).then(|| Wanted::new(versions.join(", "), "Gemfile"))
}

/// The gems of the Gemfile and, with all that they need, of its lock file.
fn gems(files: &Inspection) -> BTreeSet<&str> {
    let listed = files.text("Gemfile").unwrap_or_default().lines().filter_map(|line| {
        let rest = line.trim().strip_prefix("gem")?.trim_start_matches([' ', '(']);
        rest.strip_prefix(['"', '\''])?.split(['"', '\'']).next()
    });
    // `    rack (3.1.8)`
    let locked = files.text("Gemfile.lock").unwrap_or_default().lines();
    listed.chain(locked.filter_map(|line| line.strip_prefix("    ")?.split_whitespace().next())).collect()
}

fn web(files: &Inspection, _: &Manifest) -> Result<Web, SourceError> {
    let gems = gems(files);
    if files.has_file("config.ru") {
        let (server, command) = SERVERS.into_iter().find(|(server, _)| gems.contains(server)).ok_or_else(|| {
            SourceError::Bad(
                "this is a Ruby app with a config.ru, but the Gemfile names no server for it: add the line `gem \"puma\"`, run \
                 `bundle install`, and deploy again"
                    .into(),
            )
        })?;
        let because = format!("config.ru, {server}");
        return Ok(Web { command: command.into(), because: because.into(), is_site: false, build: Vec::new() });
    }
    if files.has_file("_config.yml") && ["jekyll", "github-pages"].iter().any(|gem| gems.contains(gem)) {
        return Ok(Web {
            command: site::command("_site", None),
            because: "_config.yml of Jekyll".into(),
            is_site: true,
            build: vec![("PONTOON_SITE", "_site".into())],
        });
    }
    // Sinatra listens on $PORT by itself.
    let program =
        ["app.rb", "main.rb", "server.rb"].into_iter().find(|file| files.has_file(file)).ok_or_else(|| {
            SourceError::Bad(
                "this is a Ruby app, but it has no start command: looked for a Procfile, for [processes] in \
             pontoon.toml, for config.ru (Rails, Sinatra …), for _config.yml (Jekyll), and for a program app.rb, \
             main.rb or server.rb. Set a start command, or write a Procfile with a line like \
             `web: bundle exec puma --port $PORT`"
                    .into(),
            )
        })?;
    Ok(Web {
        command: format!("bundle exec ruby {program}"),
        because: program.into(),
        is_site: false,
        build: Vec::new(),
    })
}

/// The lines of `config/database.yml` for production. The file is a template, so it is not read as YAML.
fn production(files: &Inspection) -> impl Iterator<Item = &str> {
    (files.text("config/database.yml").unwrap_or_default().lines())
        .skip_while(|line| !line.starts_with("production:"))
        .skip(1)
        .take_while(|line| !line.starts_with(|first: char| first.is_ascii_alphabetic()))
        .filter(|line| !line.trim_start().starts_with('#'))
}

/// The folder in which a Rails app has its SQLite databases in production, unless it has code there, too.
pub(crate) fn sqlite_folder(files: &Inspection) -> Option<&'static str> {
    let is_in_storage = |value: &str| value.split([' ', '"', '\'']).any(|word| word.starts_with("storage/"));
    production(files).any(|line| line.trim().strip_prefix("database:").is_some_and(is_in_storage)).then_some("storage")
}

/// The names of a Rails app's databases besides its first, unless they are elsewhere or copies.
pub(crate) fn further_databases(files: &Inspection) -> Vec<String> {
    const MOST: usize = 16;
    let lines = Vec::from_iter(production(files).filter(|line| !line.trim().is_empty()));
    let mut names = Vec::new();
    for block in lines.chunk_by(|_, next| next.starts_with("   ")) {
        let (name, value) = block[0].trim().split_once(':').unwrap_or_default();
        // With a value, it is a setting of the only database.
        if !value.trim().is_empty() && !value.trim().starts_with('&') {
            return Vec::new();
        }
        let is_elsewhere = |line: &&str| ["url:", "host:", "replica:", "sqlite"].iter().any(|word| line.contains(word));
        let is_plain = name.len() <= 32
            && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
        names.push(Some(name).filter(|name| is_plain && *name != "primary" && !block.iter().any(is_elsewhere)));
    }
    names.into_iter().skip(1).flatten().take(MOST).map(str::to_owned).collect()
}

/// The Debian packages that the app's gems need.
pub(crate) fn packages(files: &Inspection) -> Vec<String> {
    let gems = gems(files);
    PACKAGES.iter().filter(|(gem, _)| gems.contains(gem)).map(|(_, package)| (*package).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::Files;

    #[test]
    fn a_version_that_can_be_had_comes_first() {
        let cases: [(Files, Option<(&str, &str)>); 7] = [
            (&[(".ruby-version", "ruby-3.3.5\n"), ("Gemfile", "ruby '3.1.2'")], Some(("ruby-3.3.5", ".ruby-version"))),
            (&[(".ruby-version", "2.7.1"), ("Gemfile", "ruby '>= 3.1', '< 3.5'")], Some((">= 3.1, < 3.5", "Gemfile"))),
            (
                &[(".ruby-version", "2.7.1"), ("Gemfile", "ruby file: '.ruby-version'")],
                Some(("2.7.1", ".ruby-version")),
            ),
            (&[("Gemfile", "source 'x'\n  ruby(\"3.1.2\")")], Some(("3.1.2", "Gemfile"))),
            (&[("Gemfile", "ruby \"3.3.0\", engine: \"ruby\"")], Some(("3.3.0", "Gemfile"))),
            (&[("Gemfile", "gem 'rails'"), (".tool-versions", "ruby 3.1.4")], Some(("3.1.4", ".tool-versions"))),
            (&[("Gemfile", "gem 'ruby-vips'\nruby_version = 3")], None),
        ];
        for (files, expected) in cases {
            let expected = expected.map(|(text, from)| Wanted::new(text, from));
            assert_eq!(version(&Inspection::from_files(files)), expected, "{files:?}");
        }
    }

    #[test]
    fn packages_follow_from_gems_and_what_they_need() {
        let files = Inspection::from_files(&[
            ("Gemfile", "gem 'rails'\ngem(\"rmagick\", \"~> 6\")\n# gem 'curb'"),
            ("Gemfile.lock", "GEM\n  specs:\n    uglifier (4.2.0)\n      execjs (>= 0.3.0, < 3)\n"),
        ]);
        assert_eq!(packages(&files), ["nodejs", "libmagickwand-dev"]);
    }
}
