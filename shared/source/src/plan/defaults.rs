//! What the servers of common frameworks need to run behind a balancer. A new app gets it, unless it says otherwise.

use std::time::Duration;

use pontoon_api::manifest::{Encoding, Manifest, Variable, default_size, initial_scale};
use pontoon_model::{DatabaseVariables, MemoryBytes, Runtime, Size};

use super::App;
use super::packages::members;
use crate::languages::{dotnet, java};
use crate::note::Note;

#[derive(Debug, PartialEq)]
pub(crate) struct Framework {
    name: &'static str,
    sign: Sign,
    /// For each servo, in MiB, if the usual size is too small.
    memory: Option<u64>,
    /// How long it may take to start on a small, busy host, if the usual time is too short.
    start_secs: Option<u64>,
    /// Most make it believe the balancer about HTTPS and the client.
    env: &'static [(&'static str, &'static str)],
    /// Whether it has no variable for that, and needs `images/steps/https.cjs`.
    needs_https_script: bool,
    database: &'static [DatabaseVariables],
    /// The variables that its bundler writes into scripts.
    pub(super) built_in: Option<&'static str>,
    /// A random value that all its builds must share.
    build_secret: Option<&'static str>,
}

#[derive(Debug, PartialEq)]
enum Sign {
    NodePackage(&'static str),
    JavaGroup(&'static str),
    AnyJava,
    WebSdk,
    File(&'static str),
}

const fn framework(name: &'static str, sign: Sign) -> Framework {
    Framework {
        name,
        sign,
        memory: None,
        start_secs: None,
        env: &[],
        needs_https_script: false,
        database: &[],
        built_in: None,
        build_secret: None,
    }
}

const JAVA: Framework = Framework {
    memory: Some(512),
    start_secs: Some(180),
    database: &[DatabaseVariables::Jdbc],
    ..framework("Java", Sign::AnyJava)
};

/// The first that fits counts.
static ALL: [Framework; 11] = [
    Framework {
        // It scales images in its own process.
        memory: Some(1024),
        env: &[("MALLOC_ARENA_MAX", "2")],
        built_in: Some("NEXT_PUBLIC_*"),
        // The ids of server actions follow from it, and pages that are open during a deploy still send the old ones.
        build_secret: Some("NEXT_SERVER_ACTIONS_ENCRYPTION_KEY"),
        ..framework("Next.js", Sign::NodePackage("next"))
    },
    Framework { memory: Some(512), built_in: Some("VITE_*"), ..framework("Nuxt", Sign::NodePackage("nuxt")) },
    Framework {
        env: &[("PROTOCOL_HEADER", "x-forwarded-proto")],
        built_in: Some("VITE_*"),
        ..framework("SvelteKit", Sign::NodePackage("@sveltejs/kit"))
    },
    Framework {
        memory: Some(512),
        env: &[("HOST", "0.0.0.0")],
        needs_https_script: true,
        built_in: Some("PUBLIC_*"),
        ..framework("Astro", Sign::NodePackage("@astrojs/node"))
    },
    Framework {
        needs_https_script: true,
        built_in: Some("VITE_*"),
        ..framework("React Router", Sign::NodePackage("@react-router/dev"))
    },
    framework("NestJS", Sign::NodePackage("@nestjs/core")),
    Framework {
        name: "Quarkus",
        sign: Sign::JavaGroup("io.quarkus"),
        env: &[
            ("QUARKUS_HTTP_PROXY_PROXY_ADDRESS_FORWARDING", "true"),
            ("QUARKUS_HTTP_PROXY_ENABLE_FORWARDED_HOST", "true"),
        ],
        database: &[DatabaseVariables::Jdbc, DatabaseVariables::Quarkus],
        ..JAVA
    },
    Framework {
        name: "Spring Boot",
        sign: Sign::JavaGroup("org.springframework.boot"),
        env: &[("SERVER_FORWARD_HEADERS_STRATEGY", "framework")],
        database: &[DatabaseVariables::Jdbc, DatabaseVariables::Spring],
        ..JAVA
    },
    JAVA,
    Framework {
        memory: Some(512),
        env: &[("ASPNETCORE_FORWARDEDHEADERS_ENABLED", "true")],
        ..framework("ASP.NET Core", Sign::WebSdk)
    },
    Framework { memory: Some(512), start_secs: Some(120), ..framework("Rails", Sign::File("config/application.rb")) },
];

impl Sign {
    fn fits(&self, App { files, runtime, .. }: &App<'_>) -> bool {
        let is = |language| [language, "dockerfile"].contains(&runtime.language);
        match self {
            Self::NodePackage(name) => {
                let is_app = |folder: &str| folder.is_empty() || folder.starts_with("apps/");
                let apps = members(files, "").into_iter().filter(|(folder, _)| is_app(folder));
                is("node") && apps.filter_map(|(_, package)| package).any(|package| package.has(name))
            }
            Self::JavaGroup(group) => is("java") && java::uses(files, group),
            Self::AnyJava => runtime.language == "java",
            Self::WebSdk => is("dotnet") && !dotnet::web_projects(files).is_empty(),
            Self::File(path) => is("ruby") && files.has_file(path),
        }
    }
}

/// What an app gets of its framework's row.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Defaults {
    pub(crate) framework: &'static Framework,
    memory: Option<MemoryBytes>,
    start: Option<Duration>,
    env: Vec<(&'static str, &'static str)>,
    pub(super) has_https_script: bool,
    pub(crate) database: &'static [DatabaseVariables],
    pub(super) build_secret: Option<&'static str>,
}

impl Defaults {
    pub(super) fn of(app: &App<'_>, notes: &mut Vec<Note>) -> Option<Self> {
        let App { files, manifest, history, runtime, .. } = app;
        // A compose file says what its services get.
        if app.is_site || manifest.service.is_some() || files.has_file(Runtime::COMPOSE_DOCKERFILE) {
            return None;
        }
        let framework = ALL.iter().find(|framework| framework.sign.fits(app))?;
        // They would hide those of an image.
        let is_ours = runtime.language != "dockerfile";
        let takes_settings = is_ours && !history.keeps_former_defaults;
        let env = if takes_settings { framework.env } else { &[] };
        let is_open = |name: &str| !manifest.env.contains_key(name);
        Some(Self {
            framework,
            memory: memory(app, framework, notes),
            start: if manifest.health.timeout.is_some() { None } else { framework.start_secs.map(Duration::from_secs) },
            env: env.iter().copied().filter(|(name, _)| is_open(name) && !history.variables.contains(*name)).collect(),
            has_https_script: takes_settings && framework.needs_https_script,
            database: if history.keeps_former_defaults { &[] } else { framework.database },
            build_secret: framework.build_secret.filter(|name| is_ours && is_open(name)),
        })
    }

    pub(crate) fn add_to(&self, manifest: &mut Manifest) {
        manifest.scale.extend(self.memory.map(|memory| ("memory".to_owned(), memory.to_string().into())));
        manifest.health.timeout = manifest.health.timeout.or(self.start);
        manifest.env.extend(self.env.iter().map(|&(name, value)| (name.to_owned(), Variable::Value(value.to_owned()))));
        if let Some(name) = self.build_secret {
            manifest.env.insert(name.to_owned(), Variable::Generate(Encoding::Base64));
            manifest.build.secrets.insert(name.to_owned(), name.to_owned());
        }
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let mut gets = Vec::from_iter(self.memory.map(|memory| format!("{memory} of memory")));
        gets.extend(self.start.map(|start| format!("{} s to start", start.as_secs())));
        gets.extend(self.env.iter().map(|(name, value)| format!("{name}={value}")));
        gets.extend(self.build_secret.map(|name| format!("a random {name}")));
        gets.extend(self.has_https_script.then(|| "a script that tells it of HTTPS".to_owned()));
        let defaults = (!gets.is_empty()).then(|| format!("its defaults: {}", gets.join(", ")));
        [format!("framework: {}", self.framework.name)].into_iter().chain(defaults).collect()
    }
}

/// Only for an app that has not been live, and has no size of its own.
fn memory(
    App { manifest, history, .. }: &App<'_>,
    framework: &Framework,
    notes: &mut Vec<Note>,
) -> Option<MemoryBytes> {
    let (wanted, usual) = (MemoryBytes::mib(framework.memory?), Size::default().memory);
    let mut sizes = initial_scale(&manifest.scale).ok()?.into_iter().chain(default_size(&manifest.scale));
    let is_for_web = |size: &pontoon_api::SetScale| size.process.as_ref().is_none_or(|name| name.as_str() == "web");
    let has_own = sizes.any(|size| is_for_web(&size) && size.memory.is_some());
    if history.live_has_web.is_some() || has_own || history.memory.is_some_and(|set| set != usual) {
        return None;
    }
    // A deploy needs room for a build or a second servo, too.
    let room = history.most_memory.map_or(wanted, |most| MemoryBytes::mib((most.0 >> 20) / 2));
    let given = if history.memory.is_some() { usual } else { wanted.min(room).max(usual) };
    if given < wanted {
        notes.push(Note::warning(format!(
            "{} may need {wanted} of memory, and is killed if it takes more than the {given} that it gets here; where \
             there is room, run `pontoon scale --memory {wanted}`",
            framework.name
        )));
    }
    (given != usual).then_some(given)
}
