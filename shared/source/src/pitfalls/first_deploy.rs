//! Variables that a new app probably needs. These are guesses, so they end once the app has been live.

use pontoon_api::data::services::Kind;
use pontoon_api::manifest::Manifest;
use pontoon_kit::dockerfile::Dockerfile;
use pontoon_model::Runtime;

use crate::database::drivers::Drivers;
use crate::history::History;
use crate::inspect::Inspection;
use crate::languages::own_image;
use crate::note::{Note, listed};

pub(crate) struct NewApp<'a> {
    pub(crate) files: &'a Inspection,
    pub(crate) manifest: &'a Manifest,
    pub(crate) history: &'a History,
    /// `static` for all whose result is a site.
    pub(crate) language: &'a str,
}

pub(crate) fn notes(app: &NewApp<'_>) -> Vec<Note> {
    let is_service = app.manifest.service.is_some() || app.files.has_file(Runtime::COMPOSE_DOCKERFILE);
    if is_service || app.history.live_has_web.is_some() {
        return Vec::new();
    }
    let all = [app.example_variables(), app.auth_js(), app.rails_key(), app.rails_mode()];
    all.into_iter().flatten().chain(app.unread_databases()).collect()
}

impl NewApp<'_> {
    fn has_variable(&self, name: &str) -> bool {
        self.history.variables.contains(name) || self.manifest.env.contains_key(name)
    }

    /// Says why the plan has none of them.
    fn unread_databases(&self) -> Vec<Note> {
        let drivers = if self.language == "static" { Drivers::none(self.files) } else { Drivers::of(self.files) };
        let unread = drivers.kinds().filter(|(kind, _)| drivers.variable_for(*kind).is_none());
        let note = |(Kind { name, variable, .. }, package)| {
            Note::info(format!(
                "the app depends on {package}, but never names {variable}, so the plan has no {name}. If it needs one, \
                 run `pontoon db create {name} NAME --attach APP`, and give its settings the values from \
                 `pontoon db url NAME`"
            ))
        };
        unread.filter(|(kind, _)| !self.has_variable(kind.variable)).map(note).collect()
    }

    /// It finds its address by itself only on Vercel.
    fn auth_js(&self) -> Option<Note> {
        let is_set = ["AUTH_URL", "AUTH_TRUST_HOST", "NEXTAUTH_URL"].iter().any(|name| self.has_variable(name));
        let package: serde_json::Value = serde_json::from_str(self.files.text("package.json")?).ok()?;
        (package["dependencies"]["next-auth"].is_string() && !is_set).then(|| {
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
        let (file, text) = self.files.env_example()?;
        let names = text.lines().filter_map(|line| Some(line.split_once('=')?.0.trim()));
        let is_name =
            |name: &&str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        let mut missing = Vec::from_iter(names.filter(is_name).filter(|name| !self.has_variable(name)));
        missing.dedup();
        (!missing.is_empty()).then(|| {
            Note::info(format!(
                "{file} has variables that are not set: {}. Set those that the app needs with `pontoon env set`",
                listed(&missing)
            ))
        })
    }
}
