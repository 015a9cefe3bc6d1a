//! Tables of projects, by their package.json, with how they are built and started.

use super::*;
use crate::detect;
use crate::inspect::Files;

/// What a project becomes: its command and what that was derived from. The command of files to serve follows `files:`.
fn detected(package: &str, others: Files) -> (String, String) {
    let files = [&[("package.json", package)], others].concat();
    let found = detect(&Inspection::from_files(&files), &Default::default())
        .unwrap_or_else(|error| panic!("{package}: {error}"));
    let command = found.processes.values().next().unwrap().command.trim_start_matches(crate::plan::LOAD_HTTPS_SCRIPT);
    assert_eq!(found.label(), "node-24", "{package}");
    let kind = if found.settings.builder.is_some() { "files: " } else { "" };
    (format!("{kind}{command}"), found.because)
}

fn refused(package: &str, others: Files) -> String {
    let files = [&[("package.json", package)], others].concat();
    detect(&Inspection::from_files(&files), &Default::default()).expect_err(package).to_string()
}

#[test]
fn a_server_starts_without_the_package_manager() {
    let cases: &[(&str, Files, &str)] = &[
        (r#"{"scripts": {"start": "node server.js --fast"}, "main": "x.js"}"#, &[], "node server.js --fast"),
        (r#"{"scripts": {"start": "NODE_ENV=production node ."}}"#, &[], "NODE_ENV=production node ."),
        (r#"{"scripts": {"start": "node a.js", "prestart": "node b.js"}}"#, &[], "node b.js && node a.js"),
        (r#"{"scripts": {"start": "npm run live", "live": "node a.js"}}"#, &[], "node a.js"),
        (r#"{"scripts": {"start": "yarn live", "live": "a", "prelive": "b"}}"#, &[], "b && a"),
        (r#"{"scripts": {"start": "npm run live -- -p 1", "live": "a"}}"#, &[], "npm run live -- -p 1"),
        (r#"{"scripts": {"start": "npm run start"}}"#, &[], "npm run start"),
        // The build has run these.
        (r#"{"scripts": {"start": "node a.js", "prestart": "npm run build", "build": "tsc"}}"#, &[], "node a.js"),
        (r#"{"scripts": {"start": "tsc && node a.js", "build": "tsc"}}"#, &[], "node a.js"),
        (r#"{"scripts": {"start": "tsc&&node a.js", "build": "tsc", "heroku-postbuild": "x"}}"#, &[], "tsc&&node a.js"),
        (r#"{"main": "./lib/start"}"#, &[("lib/start.js", "")], "node lib/start.js"),
        (r#"{"main": "dist/main.js", "scripts": {"build": "tsc"}}"#, &[], "node dist/main.js"),
        (r#"{"devDependencies": {"webpack": "5"}}"#, &[("server.js", "")], "node server.js"),
        (r#"{"module": "index.ts"}"#, &[("bun.lock", ""), ("index.ts", "")], "bun index.ts"),
        // A server that also has a page to build.
        (
            r#"{"scripts": {"start": "node api.js", "build": "vite build"}, "dependencies": {"vite": "8"}}"#,
            &[],
            "node api.js",
        ),
    ];
    for (package, others, command) in cases {
        assert_eq!(detected(package, others).0, *command, "{package}");
    }
    let lone = detect(&Inspection::from_files(&[("server.js", "")]), &Default::default()).unwrap();
    assert_eq!((lone.because.as_str(), lone.label()), ("server.js", "node-24".into()));
}

#[test]
fn frameworks_are_started_or_served_as_what_they_make() {
    let cases: &[(&str, &str, Files, &str)] = &[
        // (package, start script, other files, command)
        ("next", "next start -p $PORT", &[], "next start -p $PORT"),
        ("next", "next dev", &[], "next start"),
        ("next", "next start", &[("next.config.mjs", "export default {\n  output: 'export',\n}")], "files: ."),
        ("next", "next start", &[("next.config.js", "// output: 'export'\n")], "next start"),
        ("nuxt", "", &[], "node .output/server/index.mjs"),
        ("@nestjs/core", "nest start", &[], "node dist/main"),
        (
            "@react-router/dev",
            "react-router-serve ./build/server/index.js",
            &[],
            "react-router-serve ./build/server/index.js",
        ),
        (
            "@react-router/dev",
            "react-router-serve x",
            &[("react-router.config.ts", "ssr: false")],
            "files: . index.html",
        ),
        ("@sveltejs/kit", "", &[], "PROTOCOL_HEADER=x-forwarded-proto node build"),
        ("@sveltejs/adapter-static", "vite preview", &[], "files: ."),
        ("@astrojs/node", "astro dev", &[], "HOST=0.0.0.0 node dist/server/entry.mjs"),
        ("astro", "astro dev --host", &[], "files: ."),
        ("gatsby", "npm run develop", &[], "files: ."),
        ("@11ty/eleventy", "npx @11ty/eleventy --serve", &[], "files: ."),
        ("@docusaurus/core", "docusaurus start", &[], "files: ."),
        ("vitepress", "", &[], "files: ."),
        ("expo", "expo start", &[("index.js", "")], "files: . index.html"),
        ("react-scripts", "react-scripts --openssl-legacy-provider start", &[], "files: . index.html"),
        ("react-scripts", "serve -s build", &[], "files: . index.html"),
        ("serve", "serve -s build", &[], "serve -s build"),
        ("@vue/cli-service", "vue-cli-service serve", &[], "files: . index.html"),
        ("@angular/core", "ng serve", &[], "files: . index.html"),
        ("vite", "", &[("index.html", "")], "files: . index.html"),
        ("vite", "cross-env X=1 vite --port 3000", &[("index.html", "")], "files: . index.html"),
    ];
    for (name, start, others, expected) in cases {
        let package = format!(
            r#"{{"devDependencies": {{"{name}": "1"}}, "scripts": {{"start": "{start}", "develop": "gatsby develop"}}}}"#
        );
        let command = detected(&package, others).0.replace("/pontoon/serve-static ", "");
        assert_eq!(command, *expected, "{package}");
    }
    let angular = r#"{"dependencies": {"@angular/core": "21"}, "scripts": {"start": "ng serve", "serve:ssr:tea": "node dist/tea/server/server.mjs"}}"#;
    assert_eq!(detected(angular, &[]).0, "node dist/tea/server/server.mjs");
}

#[test]
fn files_are_built_by_a_script_or_served_as_they_are() {
    let build = r#"{"scripts": {"dev": "node dev.js", "build": "node build.js"}}"#;
    let pages = |command: &str, because: &str| (format!("files: /pontoon/serve-static {command}"), because.to_owned());
    assert_eq!(
        detected(build, &[]),
        pages(".", "package.json, scripts.build of package.json, which has no start script")
    );
    let root = "[static] root of pontoon.toml, scripts.build of package.json";
    assert_eq!(detected(build, &[("pontoon.toml", "[static]\nroot = './dist/'")]), pages("dist", root));
    let fallback = &[("pontoon.toml", "[static]\nroot = 'dist'\nfallback = 'app.html'")];
    assert_eq!(detected(build, fallback), pages("dist app.html", root));
    assert_eq!(detected("{}", &[("public/index.html", "")]), pages("public", "package.json, public/index.html"));
    let vite = r#"{"devDependencies": {"vite": "8"}}"#;
    let off = &[("pontoon.toml", "[static]\nfallback = '404.html'")];
    assert_eq!(detected(vite, off), pages(".", "package.json, vite of package.json"));
}

#[test]
fn the_build_learns_what_to_run_and_what_to_keep() {
    let build_env = |package: &'static str, pontoon: &'static str| {
        let files = [("package.json", package), ("pontoon.toml", pontoon)];
        let found = detect(&Inspection::from_files(&files), &Default::default()).unwrap();
        found
            .settings
            .build_env
            .into_iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(
        build_env(r#"{"devDependencies": {"expo": "1"}}"#, ""),
        "PONTOON_BUILD=expo export --platform web PONTOON_SITE=."
    );
    assert_eq!(build_env(r#"{"scripts": {"build": "x"}}"#, "[static]\nroot = 'out/a'"), "PONTOON_SITE=out/a");
    assert_eq!(build_env(r#"{"scripts": {"build": "x", "start": "y"}}"#, ""), "");
}

#[test]
fn a_monorepo_without_a_start_is_refused_with_what_to_write() {
    let turbo = r#"{"scripts": {"build": "turbo run build", "start": "turbo run dev"}}"#;
    let starts = r#"{"scripts": {"start": "node ."}}"#;
    let packages = [("turbo.json", ""), ("apps/shop/package.json", starts), ("packages/ui/package.json", "")];
    let error = refused(turbo, &packages);
    assert!(error.contains("monorepo") && error.contains("cd apps/shop && npm start"), "{error}");
    let error = refused(r#"{"workspaces": ["api"], "scripts": {"build": "x"}}"#, &[("api/package.json", starts)]);
    assert!(error.contains("cd api && npm start"), "{error}");
    let start = r#"{"workspaces": ["api"], "scripts": {"start": "node api/server.js"}}"#;
    assert_eq!(detected(start, &[("api/package.json", "")]).0, "node api/server.js");
    let app = r#"{"workspaces": ["packages/*"], "dependencies": {"next": "16"}}"#;
    assert_eq!(detected(app, &[("app/page.tsx", "")]).0, "next start");
}

#[test]
fn adonis_and_medusa_start_in_the_folder_of_their_build() {
    let adonis = r#"{"scripts": {"start": "node bin/server.js"}, "dependencies": {"@adonisjs/core": "6"}}"#;
    assert_eq!(detected(adonis, &[("bin/server.ts", "")]).0, "cd build && HOST=0.0.0.0 node bin/server.js");
    assert_eq!(detected(adonis, &[("bin/server.js", "")]).0, "node bin/server.js");
    let medusa = r#"{"scripts": {"start": "medusa start"}, "dependencies": {"@medusajs/framework": "2"}}"#;
    assert_eq!(detected(medusa, &[]).0, "cd .medusa/server && medusa start");
}

#[test]
fn an_adapter_for_another_platform_is_refused() {
    let astro = r#"{"dependencies": {"astro": "5", "@astrojs/vercel": "8"}}"#;
    let config =
        |output: &str| format!("import vercel from '@astrojs/vercel';\nexport default {{ output: '{output}' }}");
    assert!(refused(astro, &[("astro.config.mjs", &config("server"))]).contains("Install @astrojs/node"));
    assert!(detected(astro, &[("astro.config.mjs", &config("static"))]).0.starts_with("files: "));

    let with = |names: &str| {
        let listed = Vec::from_iter(names.split(' ').map(|name| format!("\"{name}\": \"1\"")));
        format!(r#"{{"scripts": {{"build": "b"}}, "devDependencies": {{{}}}}}"#, listed.join(","))
    };
    let imports = |name: &str| format!("import adapter from '@sveltejs/adapter-{name}';");
    let (both, vercel) = ("@sveltejs/kit @sveltejs/adapter-vercel @sveltejs/adapter-auto", imports("vercel"));
    let cases: [(&str, Files, &str); 7] = [
        ("@sveltejs/kit @sveltejs/adapter-vercel", &[], "Install @sveltejs/adapter-node"),
        ("@sveltejs/kit svelte-adapter-azure-swa", &[], "adapter svelte-adapter-azure-swa"),
        (both, &[("svelte.config.ts", &vercel)], "adapter @sveltejs/adapter-vercel"),
        ("@react-router/dev @cloudflare/vite-plugin", &[], "Install @react-router/serve"),
        ("@remix-run/dev @remix-run/cloudflare-pages vite", &[], "Install @remix-run/serve"),
        ("nuxt", &[("nuxt.config.ts", "nitro: { preset: 'cloudflare-pages' }")], "make it node-server"),
        ("@solidjs/start", &[("app.config.ts", "server: { preset: \"vercel\" }")], "preset for vercel"),
    ];
    for (packages, files, advice) in cases {
        assert!(refused(&with(packages), files).contains(advice), "{packages}");
    }
    let starts = with("@sveltejs/kit @sveltejs/adapter-netlify").replace(r#""build""#, r#""start": "node build", "a""#);
    assert!(refused(&starts, &[]).contains("adapter-netlify"));
    assert!(detected(&with(both), &[("svelte.config.js", &imports("auto"))]).0.ends_with("node build"));
    assert!(detected(&with("nuxt"), &[("nuxt.config.ts", "// preset: 'vercel'")]).0.ends_with("index.mjs"));
}

#[test]
fn a_monorepo_is_told_which_packages_can_start() {
    let (top, starts) = (r#"{"workspaces": ["apps/*"]}"#, r#"{"scripts": {"start": "next start"}}"#);
    let advice = refused(top, &[("apps/expo/package.json", "{}"), ("apps/next/package.json", starts)]);
    assert!(advice.contains("cd apps/next && npm start") && !advice.contains("expo"), "{advice}");
    assert!(refused(top, &[("apps/a/package.json", "{}")]).contains("none of apps/a has a start script"));
}
