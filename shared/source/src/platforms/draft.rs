//! A `pontoon.toml` in the making.

use std::collections::BTreeSet;
use std::fmt::Write;

use anyhow::Context;
use pontoon_api::builds::runtimes;
use pontoon_api::manifest::{Encoding, Manifest, Variable};
use pontoon_model::{ProcessName, VolumeSettings};
use toml::{Table, Value};

use super::{Import, Reader, parse};
use crate::compose::Node;
use crate::inspect::Inspection;
use crate::note::{Note, listed};

/// Keys that restrict who reaches an app, or what browsers may do with it.
const PROTECTING: [&str; 3] = ["ipAllowList", "headers", "tls_options"];

pub(super) struct Draft<'a> {
    pub(super) source: &'a Inspection,
    files: Vec<&'static str>,
    /// The one that is being read.
    file: &'static str,
    table: Table,
    /// The paths of the keys that are not followed, in the file that is being read.
    unused: BTreeSet<String>,
    notes: Vec<Note>,
}

impl<'a> Draft<'a> {
    pub(super) fn new(source: &'a Inspection) -> Self {
        Self { source, files: Vec::new(), file: "", table: Table::new(), unused: BTreeSet::new(), notes: Vec::new() }
    }

    pub(super) fn read(&mut self, file: &'static str, reader: Reader) -> anyhow::Result<()> {
        self.files.push(file);
        // One reader may call another.
        let (outer, outer_unused) = (std::mem::replace(&mut self.file, file), std::mem::take(&mut self.unused));
        let reading = parse(file, self.source.text(file).unwrap_or_default()).and_then(|top| reader(top, self));
        reading.with_context(|| format!("{file} cannot be used"))?;
        // Balancers do that for each name with a certificate.
        self.unused.retain(|path| !path.ends_with(".force_https"));
        let is_protecting = |path: &String| path.split('.').any(|key| PROTECTING.contains(&key));
        let (protecting, others): (Vec<_>, Vec<_>) =
            std::mem::replace(&mut self.unused, outer_unused).into_iter().partition(is_protecting);
        if !protecting.is_empty() {
            self.notes.push(Note::protection(format!(
                "{file}: not applied, so the app may be less protected here: {}; see `pontoon http auth` and `pontoon http`",
                listed(&protecting)
            )));
        }
        if !others.is_empty() {
            self.notes.push(Note::info(format!("{file}: not used: {}", listed(&others))));
        }
        self.file = outer;
        Ok(())
    }

    /// Sets a key, as in `["health", "path"]`, unless the value is `None`.
    pub(super) fn set(&mut self, path: &[&str], value: Option<impl Into<Value>>) {
        let (Some(value), Some((key, tables))) = (value, path.split_last()) else { return };
        let mut table = &mut self.table;
        for name in tables {
            match table.entry(*name).or_insert_with(|| Table::new().into()) {
                Value::Table(below) => table = below,
                _ => return,
            }
        }
        table.insert((*key).to_owned(), value.into());
    }

    pub(super) fn get(&self, section: &str, key: &str) -> Option<&Value> {
        self.table.get(section)?.get(key)
    }

    /// Records what is left of `node`.
    pub(super) fn unused(&mut self, node: Node) {
        match &node.value {
            serde_json::Value::Object(map) => {
                let keys = map.iter().filter(|(key, value)| *key != "$schema" && says_something(value));
                self.unused
                    .extend(keys.map(|(key, _)| format!("{}.{key}", node.path).trim_start_matches('.').to_owned()));
            }
            value if says_something(value) => drop(self.unused.insert(node.path)),
            _ => {}
        }
    }

    /// A note about the file that is being read.
    pub(super) fn note(&mut self, kind: fn(String) -> Note, text: impl AsRef<str>) {
        self.notes.push(kind(format!("{}: {}", self.file, text.as_ref())));
    }

    /// The first definition of a variable counts.
    pub(super) fn variable(&mut self, name: &str, variable: Variable) {
        let one = |key: &str, value: Value| Value::Table([(key.to_owned(), value)].into_iter().collect());
        let value = match variable {
            Variable::Value(text) => text.into(),
            Variable::Generate(Encoding::Hex) => one("generate", "hex".into()),
            Variable::Generate(Encoding::Base64) => one("generate", "base64".into()),
            Variable::Required => one("required", true.into()),
            Variable::Service(kind) => one("service", kind.into()),
        };
        match self.get("env", name) {
            // Every servo gets its own.
            _ if name == "PORT" => {}
            Some(first) if *first != value => {
                self.note(Note::warning, format!("{name} has several values, and all processes get the first"));
            }
            _ => self.set(&["env", name], Some(value)),
        }
    }

    /// A mapping of names to values.
    pub(super) fn variables(&mut self, node: Node) -> anyhow::Result<()> {
        for (name, value) in node.entries()? {
            self.variable(&name, Variable::Value(value.text()?.unwrap_or_default()));
        }
        Ok(())
    }

    pub(super) fn volume(&mut self, name: &str, path: &str, size: Option<String>) {
        let name = VolumeSettings::name_for(name);
        self.set(&["volumes", &name, "path"], Some(path.trim_end_matches('/')));
        self.set(&["volumes", &name, "size"], size);
    }

    /// `version` may have more parts than ours, as in `3.11.9`.
    pub(super) fn runtime(&mut self, language: &str, version: Option<&str>) {
        let label = version.map(|version| {
            // One that we do not have is refused with the manifest.
            runtimes::with_version(language, version)
                .map_or_else(|| format!("{language}-{version}"), |known| known.label())
        });
        self.set(&["build", "runtime"], Some(label.unwrap_or_else(|| language.to_owned())));
    }

    pub(super) fn health_path(&mut self, path: Option<String>) {
        let path = path.filter(|path| !path.is_empty()).map(|path| format!("/{}", path.trim_start_matches('/')));
        self.set(&["health", "path"], path);
    }

    /// The seconds between the stop signal and SIGKILL.
    pub(super) fn stop_grace(&mut self, seconds: Option<u64>) {
        const MOST: u64 = pontoon_api::manifest::LONGEST_STOP_GRACE as u64;
        if let Some(seconds) = seconds.filter(|seconds| *seconds > MOST) {
            self.note(
                Note::warning,
                format!("processes get {MOST} s to stop, which is the limit, and not {seconds} s"),
            );
        }
        self.set(&["container", "stop_grace"], seconds.map(|seconds| seconds.min(MOST) as i64));
    }

    /// The error says why the result is not a valid `pontoon.toml`.
    pub(super) fn finish(self) -> Result<Import, String> {
        let mut text = String::new();
        for (section, keys) in &self.table {
            let _ = writeln!(text, "\n[{section}]");
            for (key, value) in keys.as_table().into_iter().flatten() {
                let is_bare =
                    !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
                let key = if is_bare { key.clone() } else { serde_json::Value::from(key.as_str()).to_string() };
                let _ = writeln!(text, "{key} = {value}");
            }
        }
        let manifest = Manifest::parse_unnamed(&text)?;
        Ok(Import { files: self.files, text: text.trim_start().to_owned(), manifest, notes: self.notes })
    }
}

fn says_something(value: &serde_json::Value) -> bool {
    match value {
        serde_json::Value::Null | serde_json::Value::Bool(false) => false,
        serde_json::Value::Array(items) => !items.is_empty(),
        serde_json::Value::Object(map) => map.values().any(says_something),
        _ => true,
    }
}

/// The name of a process type, as ours are written.
pub(super) fn process_name(name: &str) -> anyhow::Result<String> {
    Ok(name.parse::<ProcessName>()?.to_string())
}

/// Commands that each run in a shell of their own, as one.
pub(super) fn one_after_another(commands: &[String]) -> Option<String> {
    match commands {
        [] => None,
        [one] => Some(one.clone()),
        several => Some(several.iter().map(|command| format!("({command})")).collect::<Vec<_>>().join(" && ")),
    }
}
