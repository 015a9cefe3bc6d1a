//! `.env`, and the `env_file` of a service.

use std::path::Path;

use anyhow::{Context, bail};

use super::{Node, Shared, Tree, Values, Variables, shown};
use pontoon_kit::dotenv;

/// The variables of these files and of `own`, the service's `environment`, which they can refer to but not override.
pub(super) fn merged(files: Node, own: Values, shared: &Shared) -> anyhow::Result<Values> {
    let mut values = own.clone();
    for mut file in files.items() {
        let path = shared.folder.join(file.take_or_self("path").required()?);
        let filled = shared.dialects.env_files.get(&shared.tree.resolve(&path));
        let is_optional = filled.is_some() || file.take("required").parsed()? == Some(false);
        if shared.tree.find(&path).is_none() && is_optional {
            values.extend(filled.cloned().unwrap_or_default());
            continue;
        }
        match file.take("format").text()?.as_deref() {
            None => values = expanded(shared.tree, &path, &shared.variables, values)?,
            Some("raw") => values.extend(raw(&shared.tree.read(&path)?, |name| shared.variables.get(name))),
            Some(other) => bail!("{}: the format {other:?} is unknown; remove it, or use raw", file.path),
        }
        values.extend(filled.cloned().unwrap_or_default());
    }
    values.extend(own);
    Ok(values)
}

/// Adds a file to `values`. Its lines can refer to those, to earlier lines and to `known`.
pub(super) fn expanded(tree: &dyn Tree, path: &Path, known: &Variables, mut values: Values) -> anyhow::Result<Values> {
    for (name, value) in dotenv::variables(&tree.read(path)?, "$$").with_context(|| shown(path))? {
        let value = known.expand(&value, &values).with_context(|| format!("{name} in {}", shown(path)))?;
        values.insert(name, value);
    }
    Ok(values)
}

/// As for `docker run --env-file`: everything after `=` is the value, and a name alone takes its value from `known`.
pub(super) fn raw(text: &str, known: impl Fn(&str) -> Option<String>) -> Values {
    let variable = |line: &str| match line.split_once('=') {
        Some((name, value)) => Some((name.to_owned(), value.to_owned())),
        None => known(line).map(|value| (line.to_owned(), value)),
    };
    text.lines().map(str::trim_start).filter(|line| !line.starts_with('#')).filter_map(variable).collect()
}
