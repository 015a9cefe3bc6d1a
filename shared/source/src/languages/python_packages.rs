//! Finds out which packages a Python app names.

use std::collections::BTreeSet;

use crate::inspect::Inspection;
use crate::languages::installer::Installer;

/// The packages that an app asks for: lower case, with extras, without versions.
pub(crate) fn packages(files: &Inspection) -> BTreeSet<String> {
    let mut packages = BTreeSet::new();
    requirements(files).iter().for_each(|requirement| add(requirement, &mut packages));
    packages
}

/// Those that its installer reads, as they are written, such as `Flask==3.0`.
pub(crate) fn requirements(files: &Inspection) -> Vec<String> {
    let mut all = Vec::new();
    match Installer::of_python(files) {
        Installer::Pip => in_requirements(files, &mut all),
        Installer::Pipenv => in_table(files, "Pipfile", &["packages"], &mut all),
        _ => in_project(files, &mut all),
    }
    let is_app_itself =
        |line: &String| line.trim_start_matches("--editable").trim_start_matches("-e").trim().starts_with('.');
    if all.iter().any(is_app_itself) {
        in_project(files, &mut all);
    }
    all
}

/// The Debian packages without which some of them cannot be imported.
pub(crate) fn debian_packages(files: &Inspection) -> Vec<String> {
    let (own, needs) = (packages(files), [("gitpython", "git"), ("python-magic", "file")]);
    needs.into_iter().filter(|(package, _)| own.contains(*package)).map(|(_, needed)| needed.to_owned()).collect()
}

/// Adds those of requirements.txt and the files that it includes.
fn in_requirements(files: &Inspection, all: &mut Vec<String>) {
    let mut seen = BTreeSet::new();
    let mut paths = vec!["requirements.txt".to_owned()];
    while let Some(path) = paths.pop() {
        let Some(text) = files.text(&path).filter(|_| seen.insert(path.clone())) else { continue };
        let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
        for line in text.lines().map(str::trim) {
            if let Some(included) = included(line) {
                paths.push(join(folder, included));
                continue;
            }
            all.push(line.to_owned());
        }
    }
}

/// Adds the package of a requirement such as `Flask[async]>=3; python_version > "3"`.
fn add(requirement: &str, packages: &mut BTreeSet<String>) {
    let name = requirement.split([' ', ';', '#', '=', '<', '>', '~', '!', '@']).next().unwrap_or(requirement);
    let name = name.to_ascii_lowercase();
    if let Some((plain, _)) = name.split_once('[') {
        packages.insert(plain.to_owned());
    }
    packages.insert(name);
}

fn value_at(files: &Inspection, file: &str, path: &[&str]) -> Option<toml::Value> {
    let whole = toml::Value::Table(files.text(file)?.parse().ok()?);
    path.iter().try_fold(&whole, |value, key| value.get(key)).cloned()
}

/// `dependencies` of pyproject.toml, as the standard and as Poetry have them.
fn in_project(files: &Inspection, all: &mut Vec<String>) {
    if let Some(toml::Value::Array(listed)) = value_at(files, "pyproject.toml", &["project", "dependencies"]) {
        all.extend(listed.iter().filter_map(toml::Value::as_str).map(str::to_owned));
    }
    in_table(files, "pyproject.toml", &["tool", "poetry", "dependencies"], all);
}

/// For a table whose keys are the packages.
fn in_table(files: &Inspection, file: &str, path: &[&str], all: &mut Vec<String>) {
    let Some(toml::Value::Table(named)) = value_at(files, file, path) else { return };
    for (name, value) in named {
        all.push(name.clone());
        let extras = value.get("extras").and_then(toml::Value::as_array).into_iter().flatten();
        all.extend(extras.filter_map(toml::Value::as_str).map(|extra| format!("{name}[{extra}]")));
    }
}

/// The file of a line such as `-r other.txt`.
fn included(line: &str) -> Option<&str> {
    let file = ["-r", "--requirement"].iter().find_map(|option| line.strip_prefix(option))?;
    let file = file.trim_start_matches(['=', ' ', '\t']).split(" #").next()?.trim();
    (!file.is_empty()).then_some(file)
}

/// Relative to `folder`, as pip resolves it; `..` leads up.
fn join(folder: &str, file: &str) -> String {
    let mut parts: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    for part in file.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_are_found_however_they_are_written() {
        let files = Inspection::from_files(&[
            ("requirements.txt", "-r requirements/live.txt\nFlask>=3 # web\nfastapi[standard]\n#uvicorn\n\n"),
            (
                "requirements/live.txt",
                "-r common.txt\n--requirement=../requirements-more.txt\n-r live.txt\ngunicorn==23.0.0",
            ),
            ("requirements/common.txt", "packaging ; python_version > \"3\""),
            ("requirements-more.txt", "waitress~=3.0"),
        ]);
        let found = packages(&files);
        for package in ["flask", "fastapi", "fastapi[standard]", "gunicorn", "packaging", "waitress"] {
            assert!(found.contains(package), "{package} is not in {found:?}");
        }
        assert!(!found.contains("uvicorn"));
    }

    #[test]
    fn packages_of_projects_are_found() {
        let standard = "[project]\ndependencies = ['Django>=5', 'gunicorn[gevent] ; python_version > \"3\"']";
        let poetry = "[tool.poetry.dependencies]\npython = '^3.12'\nfastapi = { version = '*', extras = ['standard'] }";
        for (file, text, names) in [
            ("pyproject.toml", standard, ["django", "gunicorn"]),
            ("pyproject.toml", poetry, ["fastapi", "fastapi[standard]"]),
            (
                "Pipfile",
                "[packages]\nflask = '*'\ngunicorn = '==23'\n[dev-packages]\nuvicorn = '*'",
                ["flask", "gunicorn"],
            ),
        ] {
            let found = packages(&Inspection::from_files(&[(file, text)]));
            assert!(names.iter().all(|name| found.contains(*name)) && !found.contains("uvicorn"), "{found:?}");
        }
    }
}
