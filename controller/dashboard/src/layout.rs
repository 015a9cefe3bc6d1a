//! What all pages have in common.

use std::fmt::Display;

use maud::{DOCTYPE, Markup, html};
use pontoon_api::states;
use pontoon_model::AppName;

use crate::assets;
use crate::text::message;

/// No scripts from text, and no styles within pages, as the content policy forbids both.
const HTMX: &str =
    r#"{"allowEval": false, "includeIndicatorStyles": false, "historyEnabled": false, "timeout": 15000}"#;

const SECTIONS: [(&str, &str); 9] = [
    ("/", "Overview"),
    ("/projects", "Projects"),
    ("/data", "Data"),
    ("/hosts", "Hosts"),
    ("/activity", "Activity"),
    ("/people", "People"),
    ("/tokens", "Tokens"),
    ("/reference", "API"),
    ("/account", "Account"),
];

fn sections() -> impl Iterator<Item = (&'static str, &'static str)> {
    let is_member = crate::session::IS_MEMBER.try_get().unwrap_or_default();
    SECTIONS.into_iter().filter(move |(path, _)| !is_member || !matches!(*path, "/hosts" | "/activity" | "/people"))
}

fn document(title: &str, content: Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                meta name="htmx-config" content=(HTMX);
                title { (title) " – Pontoon" }
                link rel="icon" href=(assets::url("icon.svg")) type="image/svg+xml";
                link rel="stylesheet" href=(assets::url("style.css"));
                script src=(assets::url("htmx.js")) defer {}
                script type="module" src=(assets::url("pages.js")) {}
            }
            body { (content) }
        }
    }
}

/// A page for visitors who have not signed in.
pub(crate) fn plain(title: &str, content: Markup) -> Markup {
    document(title, html! { main.plain #main { (content) } })
}

/// A page of the section with this path.
pub(crate) fn page(title: &str, section: &str, content: Markup) -> Markup {
    document(
        title,
        html! {
            a.skip href="#main" { "Skip to content" }
            header {
                a.brand href="/" { "Pontoon" }
                nav aria-label="Sections" {
                    @for (path, name) in sections() {
                        a href=(path) aria-current=[(path == section).then_some("page")] { (name) }
                    }
                }
                button.quiet #pause type="button" hidden { "Pause updates" }
                form method="post" action="/sign-out" { button.quiet { "Sign out" } }
            }
            main #main tabindex="-1" { p.problem #stale role="alert" hidden {} (content) }
        },
    )
}

/// A page of an app; `tab` is the last part of its path.
pub(crate) fn app_page(app: &AppName, tab: &str, content: Markup) -> Markup {
    let tabs = [
        ("", "Overview"),
        ("/logs", "Logs"),
        ("/releases", "Releases"),
        ("/variables", "Variables"),
        ("/domains", "Domains"),
        ("/data", "Data"),
    ];
    let mut pages = tabs.into_iter().chain([("/build", "Build"), ("/deployment", "Deployment")]);
    let name = pages.find(|(path, _)| *path == tab).map_or("", |(_, name)| name);
    page(
        &format!("{app}: {name}"),
        "/apps",
        html! {
            h1 { (app) }
            nav.tabs aria-label={ "Pages of " (app) } {
                @for (path, name) in tabs {
                    a href={ "/apps/" (app) (path) } aria-current=[(path == tab).then_some("page")] { (name) }
                }
            }
            (content)
        },
    )
}

/// A part of a page that is fetched again every few seconds. It must not contain fields, as what was typed would be lost.
pub(crate) fn live(id: &str, seconds: u32, content: Markup) -> Markup {
    html! {
        div id=(id) hx-get="" hx-select={ "#" (id) } hx-swap="outerHTML" hx-trigger={ "every " (seconds) "s" } { (content) }
    }
}

/// A command or token, with a button that copies it.
pub(crate) fn to_copy(text: &str) -> Markup {
    html! { pre tabindex="0" { (text) } button.copy type="button" hidden { "Copy" } }
}

/// A table that scrolls sideways on narrow screens, also by keyboard.
pub(crate) fn table(label: &str, columns: &[&str], rows: Markup) -> Markup {
    html! {
        div.scroll tabindex="0" role="region" aria-label=(label) {
            table {
                thead { tr { @for column in columns { th scope="col" { (column) } } } }
                tbody { (rows) }
            }
        }
    }
}

/// Why the form on this page was refused, if it was.
pub(crate) fn refusal(why: Option<&str>) -> Markup {
    html! { @if let Some(why) = why { p.problem role="alert" { (message(why)) } } }
}

pub(crate) fn new_password(name: &str) -> Markup {
    let least = *pontoon_api::accounts::PASSWORD_LENGTH.start();
    html! {
        label for=(name) { "New password" }
        input id=(name) type="password" name=(name) autocomplete="new-password" minlength=(least) required;
        p.hint { "At least " (least) " characters. A few unrelated words work well." }
    }
}

pub(crate) fn error(title: &str, why: &str) -> Markup {
    plain(
        title,
        html! {
            h1 { (title) }
            p.problem role="alert" { (message(why)) }
            p { "Go back in your browser, or " a href="/" { "go to the overview" } "." }
        },
    )
}

/// A state in words, with a sign and a colour that say the same.
pub(crate) fn state(kind: State, text: impl Display) -> Markup {
    let (class, sign) = match kind {
        State::Good => ("good", "✓"),
        State::Busy => ("busy", "…"),
        State::Bad => ("bad", "!"),
    };
    html! { span.state.(class) { span aria-hidden="true" { (sign) } " " (text.to_string()) } }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Good,
    Busy,
    Bad,
}

/// A state of the API.
pub(crate) trait Rated: Display {
    fn rating(&self) -> State;

    /// Its word, with the sign of its rating.
    fn badge(&self) -> Markup {
        state(self.rating(), self)
    }
}

macro_rules! ratings {
    ($($name:ident: good [$($good:ident)*], bad [$($bad:ident)*];)*) => {$(
        impl Rated for states::$name {
            fn rating(&self) -> State {
                match self {
                    $(Self::$good => State::Good,)*
                    $(Self::$bad => State::Bad,)*
                    _ => State::Busy,
                }
            }
        }
    )*};
}

ratings! {
    BuildState: good [Succeeded], bad [Failed];
    DeploymentState: good [Done], bad [Failed];
    HostState: good [Up], bad [Suspect Lost LowDisk DockerSilent FirewallFlushed Revoked];
    ProjectDeployState: good [Done], bad [Failed Cancelled];
    StepState: good [Done Unchanged], bad [Failed Skipped];
    ReleaseState: good [Live], bad [Failed];
    ServiceState: good [Ready], bad [Failed Exited Lost Unhealthy];
    ServoState: good [Ready], bad [Exited Lost Unhealthy];
    SideReleaseState: good [Serving], bad [];
}

/// A hidden field that lets a form be applied only once, however often it is sent.
pub(crate) fn once() -> Markup {
    html! { input type="hidden" name="key" value=(format!("{:032x}", rand::random::<u128>())); }
}

/// A button that sends a form of its own.
pub(crate) fn button(action: &str, text: &str) -> Markup {
    html! { form.inline method="post" action=(action) { (once()) button { (text) } } }
}
