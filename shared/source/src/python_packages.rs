//! Finds out which packages a Python app names.

use std::collections::BTreeSet;

use super::inspect::Inspection;

/// The packages that an app asks for: lower case, with extras, without versions.
pub(super) fn packages(files: &Inspection) -> BTreeSet<String> {
    let mut packages = BTreeSet::new();
    requirements(files).iter().for_each(|requirement| add(requirement, &mut packages));
    packages
}

/// As they are written, such as `Flask==3.0`.
pub(super) fn requirements(files: &Inspection) -> Vec<String> {
    let mut all = Vec::new();
    in_requirements(files, &mut all);
    in_projects(files, &mut all);
    all
}

/// The Debian packages without which some of them cannot be imported.
pub(super) fn debian_packages(files: &Inspection) -> Vec<String> {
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

/// `dependencies` of pyproject.toml, as the standard and as Poetry have them, and `[packages]` of a Pipfile.
fn in_projects(files: &Inspection, all: &mut Vec<String>) {
    let table = |file| Some(toml::Value::Table(files.text(file)?.parse::<toml::Table>().ok()?));
    let at = |file, path: &[&str]| path.iter().try_fold(table(file)?, |value, key| value.get(key).cloned());
    if let Some(toml::Value::Array(listed)) = at("pyproject.toml", &["project", "dependencies"]) {
        all.extend(listed.iter().filter_map(toml::Value::as_str).map(str::to_owned));
    }
    for (file, path) in [("pyproject.toml", &["tool", "poetry", "dependencies"][..]), ("Pipfile", &["packages"][..])] {
        let Some(toml::Value::Table(named)) = at(file, path) else { continue };
        for (name, value) in named {
            all.push(name.clone());
            let extras = value.get("extras").and_then(toml::Value::as_array).into_iter().flatten();
            all.extend(extras.filter_map(toml::Value::as_str).map(|extra| format!("{name}[{extra}]")));
        }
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
