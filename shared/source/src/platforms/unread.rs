//! Names the files that another platform or server would act on, and Pontoon does not.

use crate::inspect::Inspection;
use crate::note::{Note, listed};

/// A file or folder, what it is for, and what to do instead.
type Row = (&'static str, &'static str, &'static str);

const ACCESS: &str = "see `pontoon http auth` and `pontoon http`";

const MANIFEST: &str = "write its settings to pontoon.toml";
const IGNORE: &str = "copy its rules to .pontoonignore";

/// They may keep visitors out, or keep files from being published.
const PROTECTING: [Row; 13] = [
    ("static.json", "Heroku", ACCESS),
    ("netlify.toml", "Netlify", ACCESS),
    ("_headers", "Netlify", ACCESS),
    ("public/_headers", "Netlify", ACCESS),
    ("_redirects", "Netlify", ACCESS),
    ("public/_redirects", "Netlify", ACCESS),
    ("vercel.json", "Vercel", ACCESS),
    ("nginx.conf.sigil", "Dokku", ACCESS),
    ("config/nginx.conf.erb", "Heroku", ACCESS),
    (".slugignore", "Heroku", IGNORE),
    (".cfignore", "Cloud Foundry", IGNORE),
    (".railwayignore", "Railway", IGNORE),
    (".vercelignore", "Vercel", IGNORE),
];
/// A server's own files. Apps that start such a server, or PHP's Apache, use them.
const OF_SERVERS: [Row; 3] =
    [("nginx.conf", "nginx", ACCESS), ("Caddyfile", "Caddy", ACCESS), ("web.config", "IIS", ACCESS)];
const OTHERS: [Row; 13] = [
    ("heroku.yml", "Heroku", MANIFEST),
    ("CHECKS", "Dokku", "write its path under [health] in pontoon.toml"),
    ("DOKKU_SCALE", "Dokku", "write its numbers under [scale] in pontoon.toml"),
    ("captain-definition", "CapRover", MANIFEST),
    ("railpack.json", "Railpack", MANIFEST),
    ("nixpacks.json", "Nixpacks", MANIFEST),
    ("project.toml", "Cloud Native Buildpacks", MANIFEST),
    ("scalingo.json", "Scalingo", MANIFEST),
    ("cron.json", "Scalingo", "write its jobs under [cron] in pontoon.toml"),
    (".do/app.yaml", "DigitalOcean", MANIFEST),
    (".platform.app.yaml", "Platform.sh", MANIFEST),
    (".ebextensions", "Elastic Beanstalk", MANIFEST),
    ("config/deploy.yml", "Kamal", MANIFEST),
];

/// `language` is that of the build, and `is_site` says whether only files are served.
pub(crate) fn notes(files: &Inspection, language: &str, is_site: bool) -> Vec<Note> {
    let is_there = |path: &str| files.has_file(path) || files.has_folder(path);
    let of = |rows: &[Row], kind: fn(String) -> Note| -> Vec<Note> {
        let rows = rows.iter().filter(|(path, ..)| is_there(path));
        rows.map(|(path, owner, next)| kind(format!("{path} is for {owner}, and is not read; {next}"))).collect()
    };
    let mut notes = of(&OTHERS, Note::info);
    notes.extend(crate::misnamed::find(files).into_iter().map(Note::startup));
    // It is a program, which describes a whole project.
    let next = "write its build and start commands, health check and volumes to pontoon.toml, and create its databases";
    notes.extend(of(&[(".railway", "Railway", next)], Note::startup));
    for (file, _) in super::FORMATS.iter().filter(|(file, _)| files.has_file(file) && files.text(file).is_none()) {
        if files.text("pontoon.toml").is_none() {
            let most = pontoon_api::builds::source::MAX_TEXT;
            notes.push(Note::startup(format!(
                "{file} is not read, because it is a link or larger than {most}; replace it with a plain file"
            )));
        }
    }
    // An image or a buildpack decides itself what it does with the others.
    if ["dockerfile", "image", "buildpack"].contains(&language) {
        return notes;
    }
    notes.extend(of(&[("Staticfile.auth", "Cloud Foundry", ACCESS)], Note::private));
    notes.extend(of(&PROTECTING, Note::protection));
    if is_site || language == "static" {
        notes.extend(of(&OF_SERVERS, Note::protection));
        let apache: Vec<_> = files.paths().filter(|path| path.rsplit('/').next() == Some(".htaccess")).collect();
        if !apache.is_empty() {
            let is_closed = apache.iter().filter_map(|path| files.text(path)).any(asks_for_password);
            let (apache, kind) = (listed(&apache), if is_closed { Note::private } else { Note::protection });
            notes.push(kind(format!("the rules and passwords of {apache} are for Apache, and do not apply; {ACCESS}")));
        }
    }
    for script in [".profile", ".profile.d"].into_iter().filter(|path| is_there(path)) {
        let source = if files.has_file(script) { ". ./.profile" } else { "for f in .profile.d/*.sh; do . $f; done" };
        notes.push(Note::startup(format!(
            "{script} does not run before the app starts, unlike on Heroku; begin the commands in the Procfile with `{source};`"
        )));
    }
    notes
}

fn asks_for_password(htaccess: &str) -> bool {
    let mut directives = htaccess.lines().filter_map(|line| line.split_whitespace().next());
    directives.any(|name| name.eq_ignore_ascii_case("AuthUserFile"))
}
