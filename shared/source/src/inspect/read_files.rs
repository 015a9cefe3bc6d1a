//! The files whose text an inspection keeps. A rule that reads another file needs its name here.

use pontoon_api::manifest::is_dockerfile;

use super::saved_image;

/// Files that are read because they may tell the app's language, its version or how it starts. Of long ones the
/// beginning is enough.
const READ: [&str; 55] = [
    ".flaskenv",
    "mix.exs",
    "prisma/schema.prisma",
    "astro.config.mjs",
    "astro.config.ts",
    "config.py",
    "config/environments/production.rb",
    "config/prod.exs",
    "config/runtime.exs",
    "index.js",
    "server.js",
    "settings.py",
    "svelte.config.js",
    "svelte.config.ts",
    "app.config.ts",
    "nuxt.config.js",
    "nuxt.config.ts",
    "vite.config.js",
    "vite.config.ts",
    "astro.config.js",
    "astro.config.mts",
    ".node-version",
    ".nvmrc",
    ".python-version",
    ".ruby-version",
    ".sdkmanrc",
    ".tool-versions",
    "Aptfile",
    "Staticfile",
    "Cargo.lock",
    "Gemfile",
    "Gemfile.lock",
    "Pipfile",
    "Pipfile.lock",
    "composer.lock",
    "config/database.yml",
    "go.work",
    "manage.py",
    "manifest.json",
    "next.config.js",
    "next.config.mjs",
    "next.config.ts",
    "poetry.lock",
    "pom.xml",
    "pyproject.toml",
    "react-router.config.js",
    "react-router.config.ts",
    "requirements.txt",
    "runtime.txt",
    "rust-toolchain",
    "rust-toolchain.toml",
    "setup.cfg",
    "setup.py",
    "system.properties",
    "uv.lock",
];
pub(super) const ENV_EXAMPLES: [&str; 6] =
    [".env.example", ".env.sample", ".env.template", ".example.env", "env.example", "example.env"];
/// Files whose beginning could have another meaning than the whole.
pub(super) const WHOLE: [&str; 3] = ["pontoon.toml", "composer.json", "package.json"];

/// Where the WSGI or ASGI object of a Python app may be, below the source's top folder.
pub(crate) const PYTHON_MODULES: [&str; 13] = [
    "wsgi.py",
    "asgi.py",
    "app.py",
    "main.py",
    "application.py",
    "server.py",
    "app/main.py",
    "app/app.py",
    "app/__init__.py",
    "src/main.py",
    "src/app.py",
    "api/main.py",
    "api/app.py",
];
/// Where it may be in the package of an app that is laid out like a library.
pub(crate) const IN_PYTHON_PACKAGE: [&str; 5] = ["wsgi.py", "asgi.py", "app.py", "main.py", "server.py"];
/// Django and Flask have these one folder down.
const IN_PYTHON_FOLDER: [&str; 5] = ["wsgi.py", "asgi.py", "settings.py", "__init__.py", "config.py"];
/// Build files of Gradle that say the version. `gradle init` puts the program into `app`.
pub(crate) const GRADLE: [&str; 4] = ["build.gradle", "build.gradle.kts", "app/build.gradle", "app/build.gradle.kts"];
pub(crate) const GRADLE_SETTINGS: [&str; 2] = ["settings.gradle", "settings.gradle.kts"];
/// Has the properties of all .NET projects.
pub(crate) const DOTNET_PROPERTIES: &str = "Directory.Build.props";
/// The settings of other platforms. [`platforms`](crate::platforms) has a reader for each.
pub(crate) const PLATFORM_FILES: [&str; 6] =
    ["app.json", "render.yaml", "fly.toml", "railway.json", "railway.toml", "nixpacks.toml"];
/// Compose files that may say where the app beside them keeps its files. The first that is there counts.
pub(crate) const COMPOSE_FILES: [&str; 8] = [
    "docker-compose.coolify.yml",
    "docker-compose.coolify.yaml",
    "docker-compose.dokploy.yml",
    "docker-compose.dokploy.yaml",
    "compose.yaml",
    "compose.yml",
    "docker-compose.yaml",
    "docker-compose.yml",
];
/// Stands for such a file in an archive, if `.dockerignore` has left that out. It has only the paths of its mounts.
pub(crate) const MOUNTS_FILE: &str = ".pontoon-mounts.json";

/// Whether a file is read, because it may tell the app's language or how it starts.
pub(super) fn is_read(path: &str) -> bool {
    READ.contains(&path)
        || WHOLE.contains(&path)
        || ENV_EXAMPLES.contains(&path)
        || COMPOSE_FILES.contains(&path)
        || path == MOUNTS_FILE
        || path.eq_ignore_ascii_case("Procfile")
        || is_dockerfile(path)
        || is_platform_file(path)
        || is_requirements(path)
        || PYTHON_MODULES.contains(&path)
        || (path.ends_with(".py") && !path.contains('/'))
        || may_be_in_python_package(path)
        || GRADLE.contains(&path)
        || GRADLE_SETTINGS.contains(&path)
        || path.ends_with(".go")
        || saved_image::may_be_config(path)
        // Those of a workspace's members, too.
        || (is_of_member(path) && !path.contains("node_modules/"))
        || is_dotnet_project(path)
        || path == DOTNET_PROPERTIES
        || ["go.mod", "Cargo.toml", ".htaccess"].contains(&path.rsplit('/').next().unwrap_or(path))
        || path.split_once('/').is_some_and(|(_, name)| IN_PYTHON_FOLDER.contains(&name))
        || (path.ends_with(".py") && path.contains("settings/") && path.matches('/').count() < 3)
        || may_be_build_script(path)
}

/// Whether requirements.txt may include this file: `requirements-dev.txt`, `requirements/live.txt`.
fn is_requirements(path: &str) -> bool {
    let is_named_so = path.starts_with("requirements-") || path.starts_with("requirements/");
    is_named_so && path.ends_with(".txt") && path.matches('/').count() < 2
}

/// Of the packages of a workspace, the modules of a Java app, and a front end.
fn is_of_member(path: &str) -> bool {
    let names = ["package.json", "pnpm-lock.yaml", "pnpm-workspace.yaml", "yarn.lock", ".nvmrc", "pom.xml"];
    let name = path.rsplit('/').next().unwrap_or(path);
    path.matches('/').count() < 4 && (names.contains(&name) || name.starts_with("next.config."))
}

/// As in `build.sh` and `bin/post_compile`.
pub(super) fn may_be_build_script(path: &str) -> bool {
    let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
    match folder {
        "" => name.ends_with(".sh"),
        "bin" | "script" | "scripts" => name.ends_with(".sh") || !name.contains('.'),
        _ => false,
    }
}

fn may_be_in_python_package(path: &str) -> bool {
    path.trim_start_matches("src/").split_once('/').is_some_and(|(_, name)| IN_PYTHON_PACKAGE.contains(&name))
}

pub(crate) fn is_dotnet_project(path: &str) -> bool {
    path.ends_with(".csproj") || path.ends_with(".fsproj")
}

pub(crate) fn is_platform_file(path: &str) -> bool {
    PLATFORM_FILES.contains(&path)
}
