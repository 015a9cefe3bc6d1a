//! Decides where each variable that has no value gets one from.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::projects::PlannedValue;
use pontoon_api::states::ValueSource;

use super::addresses::Hosts;
use super::example::{is_placeholder, port_of_machine};
use super::front::Listener;
use super::own_address::OwnAddress;
use super::secrets::{self, Secret};
use super::stores::{self, Connection, Store};
use super::survey::{Given, Survey, Use};
use super::{is_among, words};
use crate::compose::references::{Rule, in_text};
use crate::compose::{Values, Variables};

/// Takes the place of a missing value, so that the rest of the plan can be shown. It passes as a tag and as a port.
const STAND_IN: &str = "1";

pub(super) enum Fill {
    /// It is kept with the project.
    Generated(String),
    /// Of Coolify, or in a label: the host name for which `stand_in` stands, or its URL.
    Host {
        stand_in: String,
        is_url: bool,
        path: String,
    },
    /// The address at which visitors arrive.
    Main {
        is_url: bool,
    },
    /// If there is no such address, `otherwise` applies.
    OwnAddress {
        address: OwnAddress,
        otherwise: Option<Box<Fill>>,
    },
    Connection {
        store: Store,
        sample: Option<String>,
    },
    /// It may refer to other variables. `example` is the file that has it.
    Text {
        text: String,
        example: Option<String>,
    },
    /// A secret from elsewhere that the file does not ask for.
    Empty,
    Missing {
        source: ValueSource,
        why: String,
    },
}

#[derive(Default)]
pub(super) struct Fills(BTreeMap<String, Fill>);

#[derive(Default)]
pub(super) struct Resolved {
    pub(super) all: Values,
    pub(super) generated: Values,
    pub(super) shown: Vec<PlannedValue>,
}

impl Fills {
    /// The first one for a variable counts.
    pub(super) fn add(&mut self, name: &str, fill: impl FnOnce() -> Fill) -> &Fill {
        self.0.entry(name.to_owned()).or_insert_with(fill)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub(super) fn add_others(&mut self, survey: &Survey) {
        for (name, uses) in &survey.uses {
            if let Some(fill) = (!self.has(name)).then(|| Variable { name, uses, survey }.fill()).flatten() {
                self.0.insert(name.clone(), fill);
            }
        }
    }

    /// The services that need an address because a variable gives it to browsers.
    pub(super) fn called_by_browsers(&self, listeners: &[Listener]) -> BTreeSet<String> {
        let called = |fill: &Fill| match fill {
            Fill::OwnAddress { address, .. } => Some(address.called(listeners)?.service.clone()),
            _ => None,
        };
        self.0.values().filter_map(called).collect()
    }

    pub(super) fn resolve(&self, survey: &Survey, hosts: &Hosts) -> anyhow::Result<Resolved> {
        let mut resolved = Resolved::default();
        // Texts refer to each other, and connections to them.
        for _ in 0..3 {
            let known = Variables::new(survey.variables.all().into_iter().chain(resolved.all).collect()).lenient();
            resolved = Resolved::default();
            for (name, fill) in &self.0 {
                resolved.add(name, fill, hosts, &known)?;
            }
        }
        Ok(resolved)
    }
}

impl Resolved {
    /// An example may name its author's servers.
    pub(super) fn note_about_other_hosts(&self) -> Option<String> {
        let copied = self.shown.iter().filter(|value| value.source == ValueSource::Example);
        let is_own =
            |url: &str| self.shown.iter().any(|one| one.source == ValueSource::Address && url.contains(&one.detail));
        let urls = copied.filter_map(|value| self.all.get_key_value(&value.name));
        let urls = urls.filter(|(_, url)| url.starts_with("https://") && !is_own(url));
        let hosts = Vec::from_iter(urls.filter_map(|(name, url)| Some(format!("{name} ({})", url.split('/').nth(2)?))));
        (!hosts.is_empty()).then(|| format!("as in the example, these lead to other hosts: {}", hosts.join(", ")))
    }

    fn add(&mut self, name: &str, fill: &Fill, hosts: &Hosts, known: &Variables) -> anyhow::Result<()> {
        let address = |host: &str, is_url: bool| if is_url { hosts.url_of(host) } else { host.to_owned() };
        let shown = |value: String| (Some(value.clone()), Some((ValueSource::Address, value)));
        let (value, source) = match fill {
            Fill::Generated(value) => {
                self.generated.insert(name.to_owned(), value.clone());
                (Some(value.clone()), Some((ValueSource::Generated, String::new())))
            }
            Fill::Host { stand_in, is_url, path } => shown(address(&hosts.host_for(stand_in), *is_url) + path),
            Fill::Main { is_url } => match hosts.main_address() {
                Some(main) => shown(address(main.domain.host(), *is_url)),
                None => return Ok(()),
            },
            Fill::OwnAddress { address, otherwise } => match address.value(hosts) {
                Some(value) => shown(value),
                None => return otherwise.as_ref().map_or(Ok(()), |fill| self.add(name, fill, hosts, known)),
            },
            Fill::Connection { store, sample } => {
                let url = store.url(sample.as_deref(), &|text| known.expand(text, &Values::new()).unwrap_or_default());
                (Some(url), Some((ValueSource::Connection, store.service.clone())))
            }
            Fill::Text { text, example } => {
                // What refers to itself would grow with each round.
                let value = known.without(name).expand(text, &Values::new())?;
                (Some(value), example.clone().map(|file| (ValueSource::Example, file)))
            }
            Fill::Empty => (None, Some((ValueSource::Empty, String::new()))),
            Fill::Missing { source, why } => (Some(STAND_IN.to_owned()), Some((source.clone(), why.clone()))),
        };
        self.all.extend(value.map(|value| (name.to_owned(), value)));
        self.shown.extend(source.map(|(source, detail)| PlannedValue { name: name.to_owned(), source, detail }));
        Ok(())
    }
}

struct Variable<'a> {
    name: &'a str,
    uses: &'a [Use],
    survey: &'a Survey<'a>,
}

impl Variable<'_> {
    /// `None` leaves it as it is in Docker Compose.
    fn fill(&self) -> Option<Fill> {
        let given = self.survey.given(self.name);
        let secret = Secret::of(self.name, self.uses, self.survey);
        match (given, secret) {
            (Given::Value, _) => None,
            (Given::Empty, Some(secret)) if self.may_generate() && secret.is_own() => {
                Some(Fill::Generated(secret.generate()))
            }
            (Given::Empty | Given::StoredEmpty, _) => {
                self.required().filter(|_| self.survey.variables.lacks(self.name))
            }
            (Given::Nothing, _) if let Some(text) = self.default_of_template() => {
                Some(Fill::Text { text: text.to_owned(), example: None })
            }
            (Given::Nothing, _) if let Some(text) = self.login_of_store() => {
                Some(Fill::Text { text: text.to_owned(), example: None })
            }
            (Given::Nothing, Some(secret)) => self.fill_secret(&secret),
            (Given::Nothing, None) if self.may_generate() => self.fill_setting(),
            (Given::Nothing, None) => self.required(),
        }
    }

    /// Data may depend on the value that an earlier deploy had.
    fn may_generate(&self) -> bool {
        let options = self.survey.source.options;
        options.compose.fills_variables && !options.local_variables.contains(self.name)
    }

    fn default(&self) -> Option<&str> {
        self.uses.iter().find_map(|one| match &one.rule {
            Rule::Default(word) if !word.is_empty() => Some(word.as_str()),
            _ => None,
        })
    }

    /// In Coolify's templates, the word after `-` or `?` in one place is the value in all.
    fn default_of_template(&self) -> Option<&str> {
        self.survey.source.options.template.as_ref().filter(|template| template.is_of_coolify)?;
        self.uses.iter().find_map(|one| match &one.rule {
            Rule::Default(word) | Rule::Required(word) if !word.is_empty() && one.key.is_some() => Some(word.as_str()),
            Rule::Default(word) if !word.is_empty() => Some(word.as_str()),
            _ => None,
        })
    }

    /// The app and its database must agree, also if each has a variable of its own.
    fn login_of_store(&self) -> Option<&str> {
        let (store, text) = stores::login_of(self.name, &self.survey.stores)?;
        let is_shared = self.uses.iter().any(|one| one.service.as_ref() == Some(&store.service));
        let references = in_text(text);
        let store_has_default = references.is_empty() || references.iter().any(|(one, _)| one.default().is_some());
        let has_own_value = self.default().is_some() && store_has_default;
        (self.may_generate() && !is_shared && !has_own_value).then_some(text)
    }

    /// Whether the file uses it without a default.
    fn is_needed(&self) -> bool {
        self.uses.iter().any(|one| matches!(one.rule, Rule::Plain | Rule::Required(_)))
    }

    fn required(&self) -> Option<Fill> {
        let messages = self.uses.iter().filter_map(|one| match &one.rule {
            Rule::Required(why) => Some(why),
            _ => None,
        });
        let why = messages.max_by_key(|why| why.len())?;
        let why = if why.is_empty() { "the compose file requires it" } else { why };
        Some(Fill::Missing { source: ValueSource::Required, why: why.to_owned() })
    }

    fn missing(&self, why: &str) -> Option<Fill> {
        let options = self.survey.source.options;
        let services = BTreeSet::from_iter(self.uses.iter().filter_map(|one| one.service.as_deref()));
        let why = format!("{why}, for {}", Vec::from_iter(services).join(", "));
        let is_login = is_among(self.name, "DB_HOST DB_PASSWORD") && self.survey.example.get("DB_HOST").is_some();
        let is_listed = self.uses.iter().any(|one| one.is_of_env_file) && (is_login || self.name == "DATABASE_URL");
        self.required().or(Some(match (self.is_needed() || is_listed) && !options.leaves_secrets_empty {
            true => Fill::Missing { source: ValueSource::Missing, why },
            false => Fill::Empty,
        }))
    }

    fn fill_secret(&self, secret: &Secret) -> Option<Fill> {
        let may_generate = self.may_generate() && secret.is_own();
        let Some(default) = self.default().filter(|_| !self.is_needed()) else {
            return match may_generate {
                true => Some(Fill::Generated(secret.generate())),
                false if secret.is_own() => self.missing("a secret that the project's data may depend on"),
                false => self.missing("a secret from elsewhere"),
            };
        };
        // The file may repeat it, as in a URL. A database's password must also be that of its clients.
        let repeats = self.survey.count(default) > self.survey.count(&format!("-{default}}}"));
        let is_only_here = self.survey.count(default) == self.survey.count(&format!("{{{}:-{default}}}", self.name));
        let is_known_to_all = match secret.is_of_store() {
            true => is_only_here && is_placeholder(default) && !default.contains('$'),
            false => secrets::is_weak(default) && !(repeats && default.len() > 8),
        };
        (may_generate && is_known_to_all).then(|| Fill::Generated(secret.generate()))
    }

    fn fill_setting(&self) -> Option<Fill> {
        let (default, sample) = (self.default(), self.survey.example.get(self.name));
        let shape = default.or(sample.map(|sample| sample.value.as_str())).filter(|text| !text.is_empty());
        let is_listed = shape.is_some() && self.uses.iter().any(|one| one.is_of_env_file);
        let is_example = |word: &str| !word.contains('$') && (is_placeholder(word) || port_of_machine(word).is_some());
        let is_open = self.is_needed() || default.map_or(is_listed, is_example);
        let is_of_template = self.survey.source.options.template.is_some();
        let address = OwnAddress::named(self.name, shape, self.uses, self.survey).filter(|_| !is_of_template);
        let otherwise = match default {
            Some(text) if self.is_needed() && (self.survey.is_of_coolify() || self.survey.source.is_for_platform()) => {
                Some(Fill::Text { text: text.to_owned(), example: None })
            }
            None if is_open && !is_of_template => self.fill_without_default(),
            _ => self.required(),
        };
        match address.filter(|_| is_open) {
            Some(address) => Some(Fill::OwnAddress { address, otherwise: otherwise.map(Box::new) }),
            None => otherwise,
        }
    }

    fn fill_without_default(&self) -> Option<Fill> {
        let sample = self.survey.example.get(self.name);
        let usable = sample.filter(|sample| sample.is_usable(self.name));
        let from_example = usable.map(|one| Fill::Text { text: one.value.clone(), example: Some(one.file.clone()) });
        if self.names_user_or_database() {
            // A database takes it only once, so it must not follow the example later.
            let plain = usable.map(|sample| &sample.value).filter(|value| !value.contains('$'));
            return Some(Fill::Generated(plain.map_or("app", String::as_str).to_owned()));
        }
        let sample = sample.map(|sample| sample.value.clone()).filter(|value| !value.is_empty());
        let Some(connection) = Connection::named(self.name, sample.as_deref()) else {
            let has = |list| words(self.name).iter().any(|word| is_among(word, list));
            let may_have_password = has("url uri") && has("db database broker webhook") && !has("test base");
            let missing = || may_have_password.then(|| self.missing("a URL that may have a password")).flatten();
            return from_example.or_else(missing).or_else(|| self.required());
        };
        match connection.store(&self.survey.stores) {
            Some(store) if connection.is_url => Some(Fill::Connection { store: store.clone(), sample }),
            Some(store) => Some(Fill::Text { text: store.service.clone(), example: None }),
            None => from_example.filter(|_| connection.is_url).or_else(|| self.missing("a database elsewhere")),
        }
    }

    fn names_user_or_database(&self) -> bool {
        self.uses.iter().any(|one| {
            let store = self.survey.stores.iter().find(|store| Some(&store.service) == one.service.as_ref());
            let is_identity =
                |key: &str| words(key).pop().is_some_and(|end| is_among(&end, "user username db database"));
            store.zip(one.key.as_ref()).is_some_and(|(store, key)| store.is_own_key(key) && is_identity(key))
        })
    }
}
