//! Messages of the API name commands. Where a page does the same, the dashboard shows a link to that page instead.
//!
//! This only words a text. A change that is offered is an action (`pages/actions.rs`), and never read from a message.

use maud::{Markup, html};
use pontoon_api::Endpoint;
use pontoon_model::{AppName, HostName, OperationId, ProjectName};

use super::navigation::{Section, Tab};
use crate::visit;

#[derive(Clone, Copy)]
enum Place {
    /// Of the app after `--app`, or else of the page's own.
    App(Tab),
    /// The same, but the command's first argument may be the app.
    Named(Tab),
    Page(Section),
    /// Of the project, host or operation that is the command's first argument.
    Project,
    Host,
    Operation,
    /// With its name, and what a visitor must be allowed to do there.
    Path(&'static str, &'static str, Endpoint),
}

use Place::{App, Host, Named, Operation, Page, Path, Project};

/// The words of a command, the control that does the same unless the page is enough, and where that is. The longest
/// match counts.
const CONTROLS: &[(&str, &str, Place)] = &[
    ("acme", "", Page(Section::Https)),
    ("app create", "", Path("/new", "New app", Endpoint::CreateApp)),
    ("app label", "Change labels", Named(Tab::Settings)),
    ("app limit", "Limits", Named(Tab::Settings)),
    ("app list", "", Page(Section::Apps)),
    ("app lock", "Lock", Named(Tab::Settings)),
    ("app move", "Move", Named(Tab::Settings)),
    ("app remove", "Destroy", Named(Tab::Settings)),
    ("app show", "", Named(Tab::Overview)),
    ("app unlock", "Lock", Named(Tab::Settings)),
    ("audit", "", Page(Section::Activity)),
    ("autoscale", "", App(Tab::Scaling)),
    ("backup check", "", Page(Section::Backups)),
    ("backup create", "", Page(Section::Backups)),
    ("backup kit", "Show the kit", Page(Section::Backups)),
    ("backup list", "", Path("/backups/stored", "Stored backups", Endpoint::ShowBackups)),
    ("backup off", "", Page(Section::Backups)),
    ("backup set", "Settings", Page(Section::Backups)),
    ("backup show", "", Page(Section::Backups)),
    ("backup take-over", "Take over", Page(Section::Backups)),
    ("balancer list", "", Page(Section::Machines)),
    ("build", "", App(Tab::Releases)),
    ("canary", "", App(Tab::Releases)),
    ("cert", "", Page(Section::Https)),
    ("controller list", "", Page(Section::Machines)),
    ("cron", "", App(Tab::Jobs)),
    ("dashboard off", "", Page(Section::Https)),
    ("dashboard on", "", Page(Section::Https)),
    ("db attach", "Attach", Named(Tab::Data)),
    ("db backup", "Take a snapshot", Named(Tab::Data)),
    ("db create", "", Path("/new/database", "New database", Endpoint::CreateService)),
    ("db detach", "Detach", Named(Tab::Data)),
    ("db export", "Download a dump", Named(Tab::Data)),
    ("db extension", "Enable an extension", Named(Tab::Data)),
    ("db failover", "Promote", Named(Tab::Data)),
    ("db fork", "Fork", Named(Tab::Data)),
    ("db import", "Import", Named(Tab::Data)),
    ("db list", "", Page(Section::Data)),
    ("db lock", "Lock", Named(Tab::Settings)),
    ("db remove", "Destroy", Named(Tab::Settings)),
    ("db replicas", "Replicas", Named(Tab::Data)),
    ("db restore", "Restore", Named(Tab::Data)),
    ("db rotate-password", "Rotate the password", Named(Tab::Data)),
    ("db show", "", Named(Tab::Data)),
    ("db standby", "Add a standby", Named(Tab::Data)),
    ("db unlock", "Lock", Named(Tab::Settings)),
    ("db update", "Update", Named(Tab::Data)),
    ("db upgrade", "Upgrade", Named(Tab::Data)),
    ("db url", "Show its URL", Named(Tab::Data)),
    ("deploy", "", App(Tab::Deploy)),
    ("deploy --force", "Fix and retry", App(Tab::Overview)),
    ("deploy --pull", "Pull the newest images", Page(Section::Projects)),
    ("deploy --retry", "Fix and retry", App(Tab::Overview)),
    ("deployment", "", App(Tab::Releases)),
    ("domain base", "", Page(Section::Https)),
    ("domain check", "", App(Tab::Domains)),
    ("domain create", "", App(Tab::Domains)),
    ("domain list", "", App(Tab::Domains)),
    ("domain remove", "Remove", App(Tab::Domains)),
    ("domain www", "", App(Tab::Traffic)),
    ("env", "", App(Tab::Variables)),
    ("exec", "Terminal", App(Tab::Overview)),
    ("finding", "Findings", App(Tab::Overview)),
    ("finding dismiss", "Dismiss", App(Tab::Overview)),
    ("git approve", "", App(Tab::Deploy)),
    ("git connect", "", App(Tab::Deploy)),
    ("git disconnect", "", App(Tab::Deploy)),
    ("git previews", "", App(Tab::Deploy)),
    ("git show", "", App(Tab::Deploy)),
    ("git sync", "Check now", App(Tab::Deploy)),
    ("history", "", App(Tab::Metrics)),
    ("host drain", "Drain", Host),
    ("host label", "Change labels", Host),
    ("host list", "", Page(Section::Machines)),
    ("host remove", "Remove", Host),
    ("host undrain", "Undrain", Host),
    ("http auth", "", Named(Tab::Traffic)),
    ("http set", "", Named(Tab::Traffic)),
    ("http show", "", Named(Tab::Traffic)),
    ("http stats", "", Named(Tab::Metrics)),
    ("image auto-update", "", App(Tab::Deploy)),
    ("image list", "", App(Tab::Deploy)),
    ("image update", "Update", App(Tab::Deploy)),
    ("link", "Databases and links", App(Tab::Data)),
    ("log-drain", "", Page(Section::LogDrains)),
    ("logs", "", App(Tab::Logs)),
    ("machine list", "", Page(Section::Machines)),
    ("machine network", "", Path("/network", "Network", Endpoint::ShowNetwork)),
    ("machine token", "Create a join token", Page(Section::Machines)),
    ("maintenance", "", App(Tab::Traffic)),
    ("operation cancel", "Cancel the operation", Operation),
    ("operation list", "", Page(Section::Operations)),
    ("operation show", "", Operation),
    ("operation watch", "", Operation),
    ("pool", "", Page(Section::Pools)),
    ("port", "", App(Tab::Domains)),
    ("preview", "", App(Tab::Releases)),
    ("project cancel", "Cancel", Project),
    ("project clone", "Clone", Project),
    ("project create", "", Page(Section::Projects)),
    ("project env", "Variables", Project),
    ("project list", "", Page(Section::Projects)),
    ("project lock", "Lock", Project),
    ("project member", "Members", Project),
    ("project network", "Network", Project),
    ("project quota", "Quota", Project),
    ("project remove", "Destroy", Project),
    ("project show", "", Project),
    ("project unlock", "Lock", Project),
    ("promote", "", App(Tab::Releases)),
    ("protect", "Protect", Page(Section::Overview)),
    ("ps", "Servos", App(Tab::Overview)),
    ("release", "", App(Tab::Releases)),
    ("restart", "Restart", App(Tab::Overview)),
    ("rollback", "Roll back", App(Tab::Releases)),
    ("run", "", App(Tab::Jobs)),
    ("scale", "", App(Tab::Scaling)),
    ("session", "", Page(Section::Account)),
    ("settings", "", App(Tab::Settings)),
    ("status", "", Page(Section::Overview)),
    ("template", "", Page(Section::Templates)),
    ("token", "", Page(Section::Tokens)),
    ("top", "", App(Tab::Metrics)),
    ("trash", "", Page(Section::Trash)),
    ("trash restore", "Restore", Page(Section::Trash)),
    ("user", "", Page(Section::People)),
    ("volume adopt", "Keep written files", App(Tab::Data)),
    ("volume cancel", "Cancel the task", App(Tab::Data)),
    ("volume export", "Files", App(Tab::Data)),
    ("volume failover", "Fail over", App(Tab::Data)),
    ("volume files", "Files", App(Tab::Data)),
    ("volume import", "Import", App(Tab::Data)),
    ("volume keep", "Keep the older files", App(Tab::Data)),
    ("volume list", "", Page(Section::Data)),
    ("volume move", "Move", App(Tab::Data)),
    ("volume prune", "Delete these files", App(Tab::Data)),
    ("volume remove", "Remove", App(Tab::Data)),
    ("volume replicas", "Add a replica", App(Tab::Data)),
    ("volume restore", "Restore", App(Tab::Data)),
    ("volume show", "", App(Tab::Data)),
    ("volume snapshot", "Take a snapshot", App(Tab::Data)),
    ("webhook", "", Page(Section::Alerts)),
];

/// Arguments that say which control of a page is meant.
const SETTINGS: [(&str, &str); 2] =
    [("own_failover=on", "Its DNS or proxy fails over by itself"), ("--saved", "I have saved it")];

fn needs_terminal(words: &[&str]) -> bool {
    match words {
        // A link would lose what is to be run.
        ["exec", .., last] => *last != "COMMAND",
        // Only the form for a retry can force a deploy.
        ["deploy", ".", "--force"] => true,
        _ => words.iter().any(|word| ["--into", "--help", "--scripts-only", "--cluster"].contains(word)),
    }
}

/// A link to the control that does what `command` does; `None` if that needs a terminal.
pub(crate) fn instead_of(command: &str) -> Option<Markup> {
    let words = Vec::from_iter(command.strip_prefix("pontoon ")?.split(' '));
    let length = |row: &&(&str, &str, Place)| row.0.split(' ').count();
    let fitting = CONTROLS.iter().filter(|row| row.0.split(' ').eq(words.iter().copied().take(length(row))));
    let row = fitting.max_by_key(length).filter(|_| !needs_terminal(&words))?;
    let is_newest_copy = matches!(words[..], ["volume", "restore", "--app", _] | ["db", "restore", _, "--latest"]);
    let usual = if is_newest_copy { "Recover" } else { row.1 };
    let control = SETTINGS.iter().find(|(word, _)| words.contains(word)).map_or(usual, |(_, label)| label);
    let (name, path) = locate(row.2, &words[length(&row)..]);
    let text = if control.is_empty() { name } else { format!("“{control}” under {name}") };
    Some(html! { @if let Some(path) = path { a href=(path) { (text) } } @else { (text) } })
}

/// The name of a place, and its address if the visitor can open it.
fn locate(place: Place, arguments: &[&str]) -> (String, Option<String>) {
    let first = arguments.first().copied().unwrap_or_default();
    match place {
        App(tab) | Named(tab) => {
            let flagged = arguments.iter().skip_while(|word| **word != "--app").nth(1).copied();
            let named = flagged.or(matches!(place, Named(_)).then_some(first));
            of_app(tab, named.and_then(|word| word.parse().ok()))
        }
        Project if let Ok(name) = first.parse::<ProjectName>() => {
            (format!("the project {name}"), Some(format!("/projects/{name}")))
        }
        Host if let Ok(name) = first.parse::<HostName>() => {
            (format!("the host {name}"), Section::Machines.place().is_open().then(|| format!("/hosts/{name}")))
        }
        Operation if let Ok(id) = first.parse::<OperationId>() => {
            (format!("the operation {id}"), Some(format!("/operations/{id}")))
        }
        Project => locate(Page(Section::Projects), arguments),
        Host => locate(Page(Section::Machines), arguments),
        Operation => locate(Page(Section::Operations), arguments),
        Page(section) => {
            let page = section.place();
            (page.name.to_owned(), page.is_open().then(|| page.path.to_owned()))
        }
        Path(path, name, endpoint) => (name.to_owned(), visit::may(endpoint).then(|| path.to_owned())),
    }
}

fn of_app(tab: Tab, named: Option<AppName>) -> (String, Option<String>) {
    let (name, own) = (tab.place().name, visit::current().and_then(|visit| visit.app.clone()));
    match named.or(own.clone()) {
        None => (format!("the app's {name}"), None),
        Some(app) if own.as_ref() == Some(&app) => (name.to_owned(), tab.is_open().then(|| tab.of(&app))),
        Some(app) => (format!("{name} of {app}"), Some(tab.of(&app))),
    }
}

pub(crate) const REPLACE_DATA: &str = "Replace all its data, if it is not empty";

/// The fields whose names are not those of their flags.
const FIELDS: [(&str, &str); 11] = [
    ("--to", "host"),
    ("--as", "variable"),
    ("--token-stdin", "token"),
    ("--dir", "folder"),
    ("--forge-url", "forge"),
    ("--deploy-key", "key"),
    ("--wait-for-ci", "ci"),
    ("--with", "processes"),
    ("--identity", "private_key"),
    ("--ca-file", "root"),
    ("--volumes", "set_aside"),
];

/// Words a refusal for the form that it is about. `label_of` knows a field's label by its name, and whether it is a
/// checkbox.
pub(crate) fn with_labels<'a>(refusal: &str, label_of: impl Fn(&str) -> Option<(&'a str, bool)>) -> String {
    let (mut said, mut is_in_code) = (Vec::<String>::new(), false);
    let mut words = refusal.split(' ').peekable();
    while let Some(word) = words.next() {
        let flag = word.trim_end_matches([',', ';', '.', ')']);
        let aliased = FIELDS.iter().find(|(known, _)| *known == flag).map(|(_, name)| (*name).to_owned());
        let name = aliased.or_else(|| Some(flag.strip_prefix("--")?.replace('-', "_")));
        let Some((label, is_checkbox)) = name.filter(|_| !is_in_code).and_then(|name| label_of(&name)) else {
            is_in_code ^= word.matches('`').count() % 2 == 1;
            said.push(word.to_owned());
            continue;
        };
        if let Some(verb) = said.last_mut().filter(|verb| verb.eq_ignore_ascii_case("add")) {
            let (upper, lower) = if is_checkbox { ("Tick", "tick") } else { ("Fill in", "fill in") };
            *verb = if verb.starts_with('A') { upper } else { lower }.to_owned();
        }
        let is_placeholder = |next: &&str| word == flag && next.len() > 1 && !next.contains(char::is_lowercase);
        let end = words
            .next_if(is_placeholder)
            .map_or(&word[flag.len()..], |next| next.trim_start_matches(char::is_uppercase));
        said.push(format!("“{label}”{end}"));
    }
    said.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No page does what these do.
    const TERMINAL: &str = "import, git set, git remote, git webhook, registry, image build, exec, cp, project logs, \
        project grant, project revoke, project export, project plan, project apply, domain cloudflare, http routes, \
        http tail, db connect, db proxy, volume repositories, backup download, backup restore, drill, dashboard, \
        events, machine add, machine remove, machine revoke, setup, host balance, host reboot, agent, controller, \
        balancer join, balancer reload, ca, upgrade, maintenance-window, rescue, support-bundle, login, logout, \
        context, whoami, sign-in, dev, version, guide, mcp, schema, completions";

    #[test]
    fn each_command_has_a_control_or_is_known_to_need_a_terminal() {
        let reference = include_str!("../../../../docs/reference/cli.md");
        let all =
            Vec::from_iter(reference.lines().filter_map(|line| line.split_once("# pontoon ")).map(|parts| parts.1));
        let is_within = |command: &str, words: &str| format!("{command} ").starts_with(&format!("{words} "));
        let is_group = |command: &&&str| all.iter().any(|other| other != *command && is_within(other, command));
        let is_known = |command: &&&str| TERMINAL.split(", ").any(|words| is_within(command, words));
        let rest = all.iter().filter(|command| !is_group(command) && !is_known(command));
        let without = Vec::from_iter(rest.filter(|command| instead_of(&format!("pontoon {command}")).is_none()));
        assert!(all.len() > 200 && without.is_empty(), "{without:?}");
        for (words, ..) in CONTROLS {
            assert!(all.contains(&words.split(" --").next().unwrap()), "there is no command {words}");
        }
    }

    #[test]
    fn a_command_becomes_a_link_to_the_page_of_its_app() {
        let link = |command| instead_of(command).map(|markup| markup.0).unwrap_or_default();
        assert_eq!(link("pontoon logs --app shop"), r#"<a href="/apps/shop/logs">Logs of shop</a>"#);
        assert_eq!(link("pontoon db update db"), r#"<a href="/apps/db/data">“Update” under Data of db</a>"#);
        assert!(link("pontoon exec --app shop -- COMMAND").contains("Terminal"));
        assert_eq!(link("pontoon exec --app db 'bash service.sh reindex'"), "");
        assert_eq!(link("pontoon deploy . --force"), "");
        assert!(link("pontoon db restore db --latest").contains("“Recover” under Data of db"));
        assert_eq!(link("pontoon logs --app ../<b>"), "the app's Logs");
        assert_eq!([link("pontoon rescue"), link("pontoon db restore db 2 --into copy"), link("ls")], [""; 3]);
    }

    #[test]
    fn a_flag_becomes_the_label_of_its_field() {
        let label_of = |name: &str| match name {
            "replace" => Some(("Overwrite it", true)),
            "variable" => Some(("Variable", false)),
            _ => None,
        };
        assert_eq!(
            with_labels("add --replace, or choose another with --as NAME; `a --replace` and --other stay", label_of),
            "tick “Overwrite it”, or choose another with “Variable”; `a --replace` and --other stay"
        );
    }
}
