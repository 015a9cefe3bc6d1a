//! How a compose file uses each variable, and which of them have no value.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde_json::Value;

use super::example::{self, Example};
use super::stores::Store;
use crate::compose::document::Source;
use crate::compose::references::{Reference, Rule, reached};
use crate::compose::{Node, Values, Variables, env_file};

/// Where a variable is used.
pub(super) struct Use {
    /// `None` outside the services.
    pub(super) service: Option<String>,
    /// The variable of the container, the argument of the build or the secret that gets its value.
    pub(super) key: Option<String>,
    pub(super) rule: Rule,
    /// Nothing in the compose file names it; an env file or its example does.
    pub(super) is_of_env_file: bool,
    /// It is an argument of a build.
    pub(super) is_of_build: bool,
}

/// What a variable has without our help.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Given {
    Nothing,
    /// In `.env` or the shell.
    Empty,
    /// In the project, where somebody has chosen that.
    StoredEmpty,
    Value,
}

struct EnvFile {
    /// `None` if the file is missing.
    values: Option<Values>,
    /// Those that it has without a value, or that its example lists.
    names: BTreeSet<String>,
}

pub(super) struct Survey<'a> {
    pub(super) source: &'a Source<'a>,
    /// The active ones, with their variables as they are written.
    pub(super) services: Vec<(String, Node)>,
    pub(super) networks: Value,
    pub(super) uses: BTreeMap<String, Vec<Use>>,
    pub(super) example: Example,
    pub(super) stores: Vec<Store>,
    pub(super) variables: Variables,
    env_files: BTreeMap<PathBuf, EnvFile>,
}

impl<'a> Survey<'a> {
    pub(super) fn of(source: &'a Source<'a>) -> anyhow::Result<Self> {
        let variables = source.variables(&Values::new())?;
        let document = source.read_as_written(&variables)?;
        let mut survey = Self {
            source,
            stores: document.services.iter().filter_map(|(name, node)| Store::of(name, node)).collect(),
            networks: document.top.value["networks"].clone(),
            services: Vec::new(),
            uses: BTreeMap::new(),
            example: example::of_env_file(source.tree, &source.folder.join(".env")),
            variables,
            env_files: BTreeMap::new(),
        };
        for (name, service) in &document.services {
            survey.add_service(name, service.clone());
        }
        survey.add_secrets(&document.top);
        survey.services = document.services;
        Ok(survey)
    }

    pub(super) fn given(&self, name: &str) -> Given {
        match self.variables.peek(name) {
            Some("") if self.source.options.stored.contains_key(name) => Given::StoredEmpty,
            Some("") => Given::Empty,
            Some(_) => Given::Value,
            // An included file has an `.env` of its own.
            None if self.variables.was_used(name) == Some(true) => Given::Value,
            None => Given::Nothing,
        }
    }

    pub(super) fn service(&self, name: &str) -> Option<&Node> {
        self.services.iter().find(|(other, _)| other == name).map(|(_, node)| node)
    }

    /// Whether `SERVICE_…` variables are Coolify's also where they have a value or a default.
    pub(super) fn is_of_coolify(&self) -> bool {
        let name = self.source.path.file_name().unwrap_or_default().to_string_lossy();
        self.source.options.template.as_ref().map_or(name.contains("coolify"), |template| template.is_of_coolify)
    }

    /// How often the services have this text.
    pub(super) fn count(&self, text: &str) -> usize {
        self.services.iter().map(|(_, node)| node.value.to_string().matches(text).count()).sum()
    }

    fn references(&self, value: &Value) -> Vec<Reference> {
        reached(value, &|name| self.variables.peek(name).is_some_and(|value| !value.is_empty()))
    }

    fn add(&mut self, service: Option<&str>, key: Option<&str>, found: Vec<Reference>) {
        for Reference { name, rule } in found.into_iter().filter(|one| self.variables.was_used(&one.name).is_some()) {
            let (service, key) = (service.map(str::to_owned), key.map(str::to_owned));
            self.uses.entry(name).or_default().push(Use {
                service,
                key,
                rule,
                is_of_env_file: false,
                is_of_build: false,
            });
        }
    }

    fn add_service(&mut self, name: &str, mut service: Node) {
        let mut build = service.take("build");
        let own = BTreeSet::from_iter(entries(service.clone().take("environment")).into_iter().map(|(key, _)| key));
        let of_build = self.references(&build.value["args"]);
        for (key, value) in [service.take("environment"), build.take("args")].into_iter().flat_map(entries) {
            let mut found = self.references(&value.value);
            if !value.is_set() {
                self.variables.get(&key);
                found.push(Reference { name: key.clone(), rule: Rule::Default(String::new()) });
            }
            self.add(Some(name), Some(&key), found);
        }
        for Reference { name, .. } in of_build {
            self.uses.get_mut(&name).into_iter().flatten().for_each(|one| one.is_of_build = true);
        }
        self.add(
            Some(name),
            None,
            required(self.references(&service.take("image").value), "it is part of an image's name"),
        );
        for (key, value) in
            [service.take("labels"), service.take("deploy").take("labels")].into_iter().flat_map(entries)
        {
            let found = self.references(&value.value);
            let is_guard = super::labels::says_who_gets_in(&key);
            self.add(Some(name), None, if is_guard { required(found, "it says who gets in") } else { found });
        }
        for file in service.take("env_file").items() {
            self.add_env_file(name, file, &own);
        }
        self.add(Some(name), None, [service, build].iter().flat_map(|rest| self.references(&rest.value)).collect());
    }

    /// Only those that a service has.
    fn add_secrets(&mut self, top: &Node) {
        for kind in ["secrets", "configs"] {
            for (name, definition) in entries(top.clone().take(kind)) {
                self.add(None, None, self.references(&definition.value));
                let Some(variable) = definition.value["environment"].as_str() else { continue };
                self.variables.get(variable);
                let rule = Rule::Required(format!("it is the value of {}", definition.path));
                self.add(None, Some(&name), vec![Reference { name: variable.to_owned(), rule }]);
            }
        }
        self.add(None, None, self.references(&top.value["volumes"]));
    }

    /// Coolify and Dokploy write `.env` from the variables in their web page, so a repository has only its example.
    fn add_env_file(&mut self, service: &str, mut file: Node, overridden: &BTreeSet<String>) {
        let Source { tree, folder, options, .. } = self.source;
        let Ok(path) = file.take_or_self("path").required().map(|name| tree.resolve(&folder.join(name))) else {
            return;
        };
        let (is_main, example) = (path == folder.join(".env"), example::of_env_file(*tree, &path));
        let values = tree.is_file(&path).then(|| env_file::expanded(*tree, &path, &self.variables, Values::new()));
        let is_optional = file.value["required"] == false && !self.source.is_for_platform();
        let names: BTreeSet<String> = match &values {
            _ if !options.compose.fills_variables => return,
            Some(Ok(values)) => {
                values.iter().filter(|(_, value)| value.is_empty()).map(|pair| pair.0.clone()).collect()
            }
            None if !is_optional && (is_main || !example.is_empty()) => example.names().cloned().collect(),
            Some(Err(_)) | None => return,
        };
        let values = values.and_then(Result::ok);
        // A later deploy without the file must not replace what it has.
        values.iter().flatten().for_each(|(name, _)| self.variables.note_use(name, true));
        let lost = options.local_variables.iter().filter(|name| values.is_none() && self.given(name) == Given::Nothing);
        let lost = lost.map(|name| {
            (name.clone(), Rule::Required("the last deploy read it from an env file that is now missing".into()))
        });
        let listed = names.difference(overridden).map(|name| (name.clone(), Rule::Default(String::new())));
        for (name, rule) in Vec::from_iter(listed.chain(lost)) {
            let (service, key) = (Some(service.to_owned()), Some(name.clone()));
            self.uses.entry(name).or_default().push(Use {
                service,
                key,
                rule,
                is_of_env_file: true,
                is_of_build: false,
            });
        }
        if values.is_none() {
            self.example.extend(example);
        }
        self.env_files.insert(path, EnvFile { values, names });
    }

    /// A missing file has all variables of the project, and the names in its example that have got a value.
    pub(super) fn env_file_values(&self, filled: &Values) -> BTreeMap<PathBuf, Values> {
        let stored = &self.source.options.stored;
        let values = |file: &EnvFile| {
            let own = filled.iter().chain(stored).filter(|(name, _)| file.names.contains(*name));
            let all = stored.iter().filter(|(name, _)| file.values.is_none() && !name.starts_with("PONTOON_"));
            own.chain(all).map(|(name, value)| (name.clone(), value.clone())).collect()
        };
        self.env_files.iter().map(|(path, file)| (path.clone(), values(file))).collect()
    }
}

/// What is wrong with them is reported when the service is translated.
pub(super) fn entries(node: Node) -> Vec<(String, Node)> {
    node.entries().unwrap_or_default()
}

fn required(mut found: Vec<Reference>, why: &str) -> Vec<Reference> {
    found.iter_mut().filter(|one| one.rule == Rule::Plain).for_each(|one| one.rule = Rule::Required(why.to_owned()));
    found
}
