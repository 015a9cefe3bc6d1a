//! Detects how a Python app starts: its WSGI or ASGI object, and a server for it.

use pontoon_api::manifest::Manifest;

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::inspect::read_files::{IN_PYTHON_PACKAGE, PYTHON_MODULES};
use crate::languages::python_packages::packages;
use crate::languages::rules::{Rules, Web};
use crate::languages::versions::{self, Wanted};
use crate::note::listed;

pub(crate) const RULES: Rules = Rules {
    language: "python",
    manifests: &["requirements.txt", "pyproject.toml", "Pipfile"],
    files: &["app.py", "wsgi.py", "main.py", "manage.py"],
    version,
    web,
};

/// The object that a server calls, such as `app.py`'s `app`.
struct Served {
    target: String,
    /// Whether it is a function that makes the object.
    factory: bool,
    /// Whether it is an ASGI app, which WSGI servers cannot serve.
    asgi: bool,
}

/// What creates an ASGI app in the frameworks that people use.
const ASGI: [&str; 7] =
    ["FastAPI(", "Starlette(", "Litestar(", "Quart(", "FastHTML(", "fast_app(", "get_asgi_application("];
/// Frameworks whose apps are of one kind. They decide if the object is made in another file.
const ASGI_PACKAGES: [&str; 6] = ["fastapi", "starlette", "litestar", "quart", "python-fasthtml", "blacksheep"];
const WSGI_PACKAGES: [&str; 5] = ["flask", "django", "bottle", "pyramid", "falcon"];
/// What creates an app that only its framework's own server can serve.
const OWN_SERVER: [&str; 2] = ["web.Application(", "Sanic("];
/// Packages that install uvicorn without naming it.
const BRING_UVICORN: [&str; 3] = ["fastapi[standard]", "fastapi[all]", "python-fasthtml"];

fn project(files: &Inspection) -> Option<toml::Value> {
    files.text("pyproject.toml")?.parse::<toml::Table>().ok()?.remove("project")
}

/// The paths of those modules, each with its name. What is below `src` can only be imported once uv has installed it.
fn modules_of_package(files: &Inspection) -> Vec<(String, String)> {
    let name = project(files).and_then(|project| Some(project.get("name")?.as_str()?.to_lowercase().replace('-', "_")));
    let Some(name) = name.filter(|name| is_plain(name)) else { return Vec::new() };
    let top = if files.has_folder(&name) || files.has_file("requirements.txt") { "" } else { "src/" };
    IN_PYTHON_PACKAGE.map(|file| (format!("{top}{name}/{file}"), module_of(&format!("{name}/{file}")))).into()
}

/// The same for the module that `flask run` would import.
fn modules_of_flaskenv(files: &Inspection) -> Vec<(String, String)> {
    let variables = pontoon_kit::dotenv::parse(files.text(".flaskenv").unwrap_or_default()).unwrap_or_default();
    let name = variables.get("FLASK_APP").and_then(|value| value.split(':').next()).map(module_of);
    let Some(name) = name.filter(|name| is_plain(name)) else { return Vec::new() };
    [format!("{name}.py"), format!("{name}/__init__.py")].map(|path| (path, name.clone())).into()
}

fn is_plain(module: &str) -> bool {
    module.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}

fn module_of(path: &str) -> String {
    path.trim_end_matches(".py").trim_end_matches("/__init__").replace('/', ".")
}

/// The server that a start command calls although the app does not list it.
pub(crate) fn unlisted_server(files: &Inspection, command: &str) -> Option<&'static str> {
    let is_called =
        |server: &&str| command.split(['&', ';']).any(|part| part.split_whitespace().next() == Some(server));
    ["gunicorn", "uvicorn"].into_iter().find(is_called).filter(|server| !packages(files).contains(*server))
}

/// What version managers read, then the ranges of the packaging tools.
fn version(files: &Inspection) -> Option<Wanted> {
    let line = |file: &'static str| Wanted::of_file(files.text(file)?, file);
    let project = || files.text("pyproject.toml")?.parse::<toml::Table>().ok();
    let in_project = |path: &[&str], from| {
        let project = toml::Value::Table(project()?);
        let value = path.iter().try_fold(&project, |value, key| value.get(key))?;
        Some(Wanted::new(value.as_str()?, from))
    };
    let in_pipfile = || {
        let pipfile: toml::Table = files.text("Pipfile")?.parse().ok()?;
        let requires = pipfile.get("requires")?;
        let version = requires.get("python_full_version").or_else(|| requires.get("python_version"))?;
        Some(Wanted::new(version.as_str()?, "Pipfile"))
    };
    line(".python-version")
        .or_else(|| line("runtime.txt").filter(|wanted| wanted.text.starts_with("python")))
        .or_else(|| versions::from_asdf(files, "python"))
        .or_else(|| in_project(&["project", "requires-python"], "requires-python of pyproject.toml"))
        .or_else(|| in_project(&["tool", "poetry", "dependencies", "python"], "pyproject.toml"))
        .or_else(in_pipfile)
}

fn web(files: &Inspection, _: &Manifest) -> Result<Web, SourceError> {
    let packages = packages(files);
    let has = |package: &str| packages.contains(package);
    let started = |command: String, because: String, server: Option<&'static str>| Web {
        command,
        because: because.into(),
        is_site: false,
        build: server.map(|server| ("PONTOON_SERVER", server.to_owned())).into_iter().collect(),
    };
    let script = ["main.py", "app.py", "server.py", "streamlit_app.py"].into_iter().find(|file| files.has_file(file));
    if let Some(script) = script.filter(|_| has("streamlit")) {
        let command =
            format!("streamlit run {script} --server.port $PORT --server.address 0.0.0.0 --server.headless true");
        return Ok(started(command, format!("{script}, streamlit"), None));
    }
    let Some(Served { target, factory, asgi }) = served(files, has, script.is_some()) else {
        // A program that listens on $PORT by itself.
        let script = script.ok_or_else(|| {
            let nested = files.paths().find_map(|path| path.strip_suffix("/manage.py"));
            if let Some(folder) = nested {
                return SourceError::Bad(format!(
                    "this is a Django app, but its manage.py is in {folder}. Set a start command, or write a Procfile \
                     with a line like `web: gunicorn --bind 0.0.0.0:$PORT --chdir {folder} PROJECT.wsgi`, and add \
                     gunicorn to its packages"
                ));
            }
            if let Some(error) = only_programs(files) {
                return error;
            }
            SourceError::Bad(
                "this is a Python app, but it has no start command: looked for a Procfile, for [processes] in \
                 pontoon.toml, for a WSGI or ASGI object `app` or `application` in app.py, main.py, wsgi.py, \
                 asgi.py, server.py, app/main.py or FOLDER/wsgi.py beside manage.py, and for a program main.py or \
                 app.py. Set a start command, or write a Procfile with a line like \
                 `web: gunicorn --bind 0.0.0.0:$PORT MODULE:app`, or for FastAPI `web: uvicorn \
                 --host 0.0.0.0 --port $PORT MODULE:app`"
                    .into(),
            )
        })?;
        return Ok(started(format!("python {script}"), script.into(), None));
    };
    let called = if factory { format!("'{target}()'") } else { target.clone() };
    let (uvicorn, waitress) = if factory { ("--factory ", "--call ") } else { ("", "") };
    let has_uvicorn = has("uvicorn") || BRING_UVICORN.iter().any(|package| has(package));
    // The first is installed if the app names neither.
    let (kind, servers) = match asgi {
        true => (
            "ASGI",
            vec![
                ("uvicorn", has_uvicorn, format!("uvicorn --host 0.0.0.0 --port $PORT {uvicorn}{target}")),
                ("hypercorn", has("hypercorn"), format!("hypercorn --bind 0.0.0.0:$PORT {called}")),
                (
                    "daphne",
                    !factory && (has("daphne") || has("channels[daphne]")),
                    format!("daphne --bind 0.0.0.0 --port $PORT {target}"),
                ),
            ],
        ),
        false => (
            "WSGI",
            vec![
                ("gunicorn", has("gunicorn"), format!("gunicorn --bind 0.0.0.0:$PORT {called}")),
                ("waitress", has("waitress"), format!("waitress-serve --listen=0.0.0.0:$PORT {waitress}{target}")),
            ],
        ),
    };
    let named = servers.iter().find(|(_, is_named, _)| *is_named);
    let (server, _, command) = named.unwrap_or(&servers[0]);
    let because = format!("{kind} app {target}, {server}");
    Ok(started(command.clone(), because, named.is_none().then_some(server)))
}

/// Nothing says which of them serves, or how it takes its address.
fn only_programs(files: &Inspection) -> Option<SourceError> {
    let names = listed(&Vec::from_iter(project(files)?.get("scripts")?.as_table()?.keys()));
    let build = if files.has_file("requirements.txt") { "the build command `pip install .`" } else { "the build" };
    Some(SourceError::Bad(format!(
        "this is a Python app, but it has no start command. Its pyproject.toml declares programs, and {build} \
         installs them: {names}. Write the one that serves on 0.0.0.0:$PORT into a Procfile"
    )))
}

fn served(files: &Inspection, has: impl Fn(&str) -> bool, has_script: bool) -> Option<Served> {
    // Django: manage.py beside PROJECT/wsgi.py. Every project has an asgi.py too, which only some need.
    let django = |name: &'static str| {
        files.texts().map(|(path, _)| path).filter(move |path| path.ends_with(name) && files.has_file("manage.py"))
    };
    let needs_asgi = has("channels") || has("daphne");
    let is_asgi_project = ASGI_PACKAGES.into_iter().any(&has) && !WSGI_PACKAGES.into_iter().any(&has);
    let usual = django("/asgi.py").filter(|_| needs_asgi).chain(PYTHON_MODULES).chain(django("/wsgi.py"));
    let packaged =
        if has_script { Vec::new() } else { [modules_of_flaskenv(files), modules_of_package(files)].concat() };
    usual.map(|path| (path.to_owned(), module_of(path))).chain(packaged).find_map(|(path, module)| {
        let text = files.text(&path).filter(|text| !OWN_SERVER.iter().any(|call| text.contains(call)))?;
        let is_made_by = |name: &&str| text.lines().any(|line| is_function(line, name));
        let object = ["app", "application"].into_iter().find(|name| defines(text, name));
        let factory = object.is_none();
        let object = object.or_else(|| ["create_app", "make_app"].into_iter().find(is_made_by))?;
        let asgi = ASGI.iter().any(|call| text.contains(call))
            || path.ends_with("asgi.py")
            || (is_asgi_project && !path.ends_with("wsgi.py"));
        Some(Served { target: format!("{module}:{object}"), factory, asgi })
    })
}

/// Whether Python code assigns, defines or imports `name` at the top level.
fn defines(code: &str, name: &str) -> bool {
    code.lines().any(|line| {
        let imported =
            line.strip_prefix("from ").and_then(|rest| rest.split_once(" import ")).is_some_and(|(_, names)| {
                let names = names.split('#').next().unwrap_or_default();
                names
                    .trim_matches(['(', ')', ' '])
                    .split(',')
                    .any(|item| item.rsplit(" as ").next().unwrap_or(item).trim() == name)
            });
        assigns(line, name) || is_function(line, name) || imported
    })
}

/// `app = …`, `app: Any = …` and `app, routes = …`.
fn assigns(line: &str, name: &str) -> bool {
    let Some((names, value)) = line.split_once('=') else { return false };
    !value.starts_with('=') && names.split(',').any(|one| one.split(':').next().unwrap_or(one).trim_end() == name)
}

/// `def app(`
fn is_function(line: &str, name: &str) -> bool {
    let rest = line.strip_prefix("def ").and_then(|rest| rest.strip_prefix(name));
    rest.is_some_and(|rest| rest.trim_start().starts_with('('))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::Files;

    #[test]
    fn the_version_is_found_where_each_tool_has_it() {
        let cases: [(Files, &str, &str); 8] = [
            (&[(".python-version", "# ours\n3.13\n3.11\n")], "3.13", ".python-version"),
            (&[("runtime.txt", "python-3.13.1\n")], "python-3.13.1", "runtime.txt"),
            (&[(".tool-versions", "nodejs 22\npython 3.13.1 3.11\n")], "3.13.1", ".tool-versions"),
            (
                &[("pyproject.toml", "[project]\nrequires-python = '>=3.12'")],
                ">=3.12",
                "requires-python of pyproject.toml",
            ),
            (&[("pyproject.toml", "[tool.poetry.dependencies]\npython = '^3.11'")], "^3.11", "pyproject.toml"),
            (&[("Pipfile", "[requires]\npython_version = '3.11'")], "3.11", "Pipfile"),
            (&[(".python-version", "3.11"), ("runtime.txt", "python-3.13")], "3.11", ".python-version"),
            (&[("runtime.txt", "six weeks"), ("Pipfile", "[requires]\npython_version = '3'")], "3", "Pipfile"),
        ];
        for (files, text, from) in cases {
            assert_eq!(version(&Inspection::from_files(files)), Some(Wanted::new(text, from)), "{files:?}");
        }
        assert_eq!(version(&Inspection::from_files(&[("pyproject.toml", "[project]\nname = 'x'")])), None);
    }

    #[test]
    fn an_app_that_is_laid_out_like_a_library_is_served_or_its_programs_are_named() {
        let project = ("pyproject.toml", "[project]\nname = 'My-Wiki'\nscripts = { wiki = 'a:b' }");
        let cases: [(Files, &str); 6] = [
            (
                &[project, (".flaskenv", "FLASK_APP=chat"), ("chat/__init__.py", "def create_app():")],
                "chat:create_app()",
            ),
            (&[project, (".flaskenv", "FLASK_APP=blog.py"), ("blog.py", "app = 1")], " blog:app"),
            (&[project, ("src/my_wiki/wsgi.py", "application = 1")], " my_wiki.wsgi:application"),
            (&[project, ("my_wiki/server.py", "app = 1"), ("main.py", "")], "python main.py"),
            (&[project, ("other/server.py", "app = 1")], "installs them: wiki"),
            (
                &[("manage.py", ""), ("package.json", "{}"), ("Procfile", "web: a && gunicorn b")],
                "SERVER\": \"gunicorn",
            ),
        ];
        for (files, expected) in cases {
            let found = format!("{:?}", crate::detect(&Inspection::from_files(files), &Default::default()));
            assert!(found.contains(expected), "{files:?}: {found}");
        }
    }
}
