"""The apps, one row each. All behave alike, except where a row says why not:

- `/` or one of its assets has the text `edition-1`, which a redeploy changes;
- `/` has a form, which stores its field `text` in the table `notes` and redirects to a page that shows it;
- `/slow` logs `slow request began`, and answers `done` three seconds later;
- after SIGTERM, each process logs `cleanup finished`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum

from .recipe import Copy, Replace, Run, Step, Tool


class Check(Enum):
    PAGE = "page"
    ASSETS = "assets"
    FORM = "form"
    ROW = "database row"
    BURST = "20 requests at once"
    REDEPLOY = "redeploy under load"
    OLD_ASSETS = "previous assets"
    OLD_FORM = "previous form"
    STOP = "stop"
    LAST_REQUEST = "request during the stop"
    SHUTDOWN = "shutdown handler"
    MEMORY = "no memory kill"


@dataclass(frozen=True)
class App:
    name: str
    steps: Sequence[Step]
    # The file with `edition-1`.
    edited: str
    # The checks that do not apply, and why.
    exempt: Mapping[Check, str] = field(default_factory=dict)
    # It sets `processed` in each row.
    has_worker: bool = False
    # Variables that get a random value.
    secrets: Sequence[str] = ()
    last_line: str = "cleanup finished"
    # Whether it takes less than three minutes on two cores, including images that CI does not build anyway.
    in_ci: bool = True
    # Its page in docs/frameworks, without `.md`. Variants of one framework share it.
    guide: str = field(kw_only=True)


NODE = Tool("nodejs=24")
MAVEN = Tool("maven=3.9 openjdk=21")
PYTHON = Tool("python=3.13")
GO = Tool("go-nocgo=1.26")
DOTNET = Tool("dotnet-sdk=10 dotnet-aspnetcore=10")
PNPM, YARN, BUN, QUARKUS = "10.34.11", "4.19.0", "1.5.0", "3.38.1"

NODE_24 = Run(None, "echo 24 >.node-version")
NPM_LOCK = [NODE_24, Run(NODE, "npm install --package-lock-only --ignore-scripts")]
WITH_PG = [Run(NODE, "npm pkg set dependencies.pg=8.23.1"), *NPM_LOCK]
GO_SERVER = [Copy("shared/go"), Run(GO, "go mod tidy")]
NEXT = [
    Run(NODE, "npx create-next-app@16.4.3 . --yes --skip-install --disable-git --use-npm"),
    Copy("next"),
    Copy("shared/node", "app"),
    *WITH_PG,
]
RAILS_NEW = """docker run --rm --user root --volume "$PWD:/notes" pontoon/run-base-13:1 bash -ec "
    /pontoon/add-packages ruby-rails ruby-bundler
    rails new /notes --minimal --database postgresql --asset-pipeline propshaft --skip-{git,bundle,docker}
    chown -R $(id -u) /notes"
"""

UNHASHED = {Check.OLD_ASSETS: "its assets have no hashes"}
NO_HANDLER = {Check.SHUTDOWN: "the framework's server has no hook for one"}
SERVER_CHECKS = (Check.FORM, Check.ROW, Check.OLD_FORM, Check.LAST_REQUEST, Check.SHUTDOWN)

# The generators of Nuxt, Astro, React Router and Spring Boot need more than a package registry, so these apps are ours.
ROWS = [
    App("next", NEXT, "app/counter.tsx", NO_HANDLER, guide="nextjs"),
    App(
        "next-standalone",
        [*NEXT, Replace("next.config.ts", "/* config options here */", 'output: "standalone",')],
        "app/counter.tsx",
        NO_HANDLER,
        guide="nextjs",
    ),
    App("nuxt", [Copy("nuxt"), Copy("shared/node", "server/utils"), *WITH_PG], "app/app.vue", guide="nuxt"),
    App(
        "sveltekit",
        [
            Run(
                NODE,
                "npx sv@0.17.1 create . --template minimal --types ts --no-install"
                " --add sveltekit-adapter=adapter:node",
            ),
            Copy("sveltekit"),
            Copy("shared/node", "src/lib/server"),
            *WITH_PG,
        ],
        "src/routes/+page.svelte",
        guide="sveltekit",
    ),
    App(
        "astro",
        [Copy("astro"), Copy("shared/node", "src"), *WITH_PG],
        "src/pages/index.astro",
        NO_HANDLER,
        guide="astro",
    ),
    App(
        "react-router",
        [Copy("react-router"), Copy("shared/node", "app/.server"), *WITH_PG],
        "app/home.jsx",
        NO_HANDLER,
        guide="react-router",
    ),
    App(
        "vite",
        [
            Run(NODE, "npx create-vite@9.4.1 . --template react-ts --no-interactive"),
            Replace("src/App.tsx", "Get started", "edition-1"),
            *NPM_LOCK,
        ],
        "src/App.tsx",
        dict.fromkeys(SERVER_CHECKS, "it is a static site"),
        guide="vite",
    ),
    App(
        "nest",
        [
            Run(
                NODE, "npx @nestjs/cli@12.0.15 new notes --directory . -p npm --no-observe --skip-{install,git,skills}"
            ),
            # No build runs the linter, and the newest versions of its two packages do not always fit each other.
            Run(NODE, "npm pkg delete devDependencies.oxlint devDependencies.oxlint-tsgolint"),
            Replace("tsconfig.json", '"compilerOptions": {', '"compilerOptions": { "allowJs": true,'),
            Copy("nest"),
            Copy("shared/node", "src"),
            Copy("shared/style", "public"),
            *WITH_PG,
        ],
        "src/app.controller.ts",
        UNHASHED,
        guide="nestjs",
    ),
    App(
        "express",
        [Copy("express"), Copy("shared/express"), Copy("shared/node"), Copy("shared/style", "public"), *WITH_PG],
        "server.js",
        UNHASHED,
        has_worker=True,
        guide="express",
    ),
    App(
        "pnpm-workspace",
        [
            Copy("pnpm-workspace"),
            Copy("shared/express", "apps/web"),
            Copy("shared/style", "apps/web/public"),
            Copy("shared/node", "packages/notes"),
            NODE_24,
            Run(NODE, f"npm pkg set packageManager=pnpm@{PNPM}; npx pnpm@{PNPM} install --lockfile-only"),
        ],
        "apps/web/server.js",
        UNHASHED,
        guide="express",
    ),
    App(
        "yarn",
        [
            Copy("yarn"),
            Copy("shared/express"),
            Copy("shared/node"),
            Copy("shared/style", "public"),
            NODE_24,
            Run(NODE, f"npm pkg set packageManager=yarn@{YARN}"),
            # So that all apps need only one registry.
            Run(NODE, 'echo "npmRegistryServer: $(npm config get registry)" >>.yarnrc.yml'),
            Run(NODE, f"npx --package @yarnpkg/cli-dist@{YARN} yarn install --mode update-lockfile; rm -rf .yarn"),
        ],
        "server.js",
        UNHASHED,
        guide="express",
    ),
    App(
        "bun",
        [
            Run(NODE, f"npx bun@{BUN} init --react --yes; rm -r node_modules; npm pkg set packageManager=bun@{BUN}"),
            Copy("bun"),
            Replace("src/index.html", "<body>", '<body><form method="post" action="/notes"><input name="text"></form>'),
            Replace("src/App.tsx", "Bun + React", "edition-1"),
        ],
        "src/App.tsx",
        {Check.OLD_ASSETS: "Bun bundles in memory, so no release has them"},
        guide="bun",
    ),
    App(
        "spring-boot",
        [Copy("spring-boot"), Copy("shared/style", "src/main/resources/static")],
        "src/main/java/notes/App.java",
        UNHASHED,
        in_ci=False,
        guide="spring-boot",
    ),
    App(
        "quarkus",
        [
            Run(
                MAVEN,
                f"cd ..; rmdir notes; mvn --batch-mode io.quarkus.platform:quarkus-maven-plugin:{QUARKUS}:create"
                f" -DplatformVersion={QUARKUS} -DquarkusRegistryClient=false -DjavaVersion=21 -DnoCode"
                " -DprojectGroupId=notes -DprojectArtifactId=notes -Dextensions=rest,jdbc-postgresql,agroal",
            ),
            # A release with long-term support.
            Replace("pom.xml", QUARKUS, "3.33.2"),
            Copy("quarkus"),
            Copy("shared/java", "src/main/java"),
            Copy("shared/style", "src/main/resources/META-INF/resources"),
        ],
        "src/main/java/notes/Notes.java",
        UNHASHED,
        in_ci=False,
        guide="quarkus",
    ),
    App(
        "war",
        [Copy("war"), Copy("shared/java", "src/main/java"), Copy("shared/style", "src/main/webapp")],
        "src/main/java/notes/Notes.java",
        UNHASHED,
        in_ci=False,
        guide="servlets",
    ),
    App(
        "go-cgo",
        [Copy("go-cgo"), Copy("shared/style", "public"), *GO_SERVER],
        "pages.go",
        UNHASHED,
        in_ci=False,
        guide="go",
    ),
    App("go-front-end", [Copy("go-front-end"), *GO_SERVER, *NPM_LOCK], "ui/main.js", in_ci=False, guide="go"),
    App(
        "aspnet",
        [Run(DOTNET, "dotnet new web --no-restore --no-update-check"), Copy("aspnet"), Copy("shared/style", "wwwroot")],
        "Program.cs",
        UNHASHED | {Check.ROW: "PostgreSQL's driver is a NuGet package"},
        in_ci=False,
        guide="aspnet-core",
    ),
    App(
        "django",
        [
            Run(PYTHON, "python -m venv ../venv; ../venv/bin/pip install django==6.1.4 dj-database-url==3.2.0"),
            Run(None, "../venv/bin/django-admin startproject notes ."),
            Copy("django"),
            Run(None, "../venv/bin/python -B manage.py makemigrations --skip-checks notes"),
        ],
        "notes/static/page.js",
        last_line="Shutting down: Master",
        guide="django",
    ),
    App("fastapi", [Copy("fastapi"), Copy("shared/style", "static")], "main.py", UNHASHED, guide="fastapi"),
    App(
        "rails",
        [Run(None, RAILS_NEW), Copy("rails")],
        "app/assets/stylesheets/application.css",
        secrets=["SECRET_KEY_BASE"],
        last_line="Gracefully stopping",
        in_ci=False,
        guide="rails",
    ),
]
APPS = {app.name: app for app in ROWS}
