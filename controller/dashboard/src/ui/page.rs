//! The frame around every page.

use axum::response::{IntoResponse, Response};
use maud::{DOCTYPE, Markup, Render, html};
use pontoon_model::AppName;

use super::navigation::{Section, Tab};
use super::{Icon, Tone, card, notice, refusal, to_copy};
use crate::failure::Answer;
use crate::submit::done;
use crate::text::message;
use crate::{assets, visit};

/// Seconds between updates, for what no event announces: measurements, output, and the progress of tasks.
const CALM: u32 = 10;
const BUSY: u32 = 1;

pub(crate) struct Page {
    section: Option<Section>,
    title: String,
    /// In front of the title in the browser's tab.
    state: String,
    about: String,
    app: Option<(AppName, Tab)>,
    actions: Markup,
    update_every: Option<u32>,
}

impl Page {
    pub(crate) fn of(section: Section) -> Self {
        Self::new(section, section.place().name)
    }

    pub(crate) fn new(section: impl Into<Option<Section>>, title: impl ToString) -> Self {
        let (state, about, actions) = Default::default();
        Self {
            section: section.into(),
            title: title.to_string(),
            state,
            about,
            app: None,
            actions,
            update_every: Some(CALM),
        }
    }

    pub(crate) fn of_app(app: &AppName, tab: Tab) -> Self {
        let section = if visit::subject() == visit::Subject::App { Section::Apps } else { Section::Data };
        Self { app: Some((app.clone(), tab)), ..Self::new(section, app) }.state(tab.place().name)
    }

    pub(crate) fn state(self, state: &str) -> Self {
        Self { state: format!("{state} – "), ..self }
    }

    pub(crate) fn about(self, about: impl Into<String>) -> Self {
        Self { about: about.into(), ..self }
    }

    pub(crate) fn action(mut self, action: impl Render) -> Self {
        action.render_to(&mut self.actions.0);
        self
    }

    /// While something is in progress.
    pub(crate) fn busy(self, is_busy: bool) -> Self {
        Self { update_every: Some(if is_busy { BUSY } else { CALM }), ..self }
    }

    pub(crate) fn without_updates(self) -> Self {
        Self { update_every: None, ..self }
    }

    /// The answer to a form that cannot be asked for again, such as a new token.
    pub(crate) fn result(self, title: &str, content: Markup, next: &str) -> Markup {
        self.without_updates()
            .show(card(title).show(html! { (content) div.actions { a.button.primary href=(next) { "Continue" } } }))
    }

    /// Like [`crate::submit::done`], but shows the notes of the change, if it has any.
    pub(crate) fn done_with_notes(self, title: &str, notes: &[String], next: &str) -> Answer<Response> {
        Ok(match notes {
            [] => done(next, title)?.into_response(),
            _ => self.result(title, super::notices(Tone::Warning, notes), next).into_response(),
        })
    }

    pub(crate) fn secret(self, title: &str, about: &str, secret: &str) -> Markup {
        let next = self.section.unwrap_or(Section::Overview).place().path;
        self.result(title, html! { p { (message(about)) } (to_copy(secret)) }, next)
    }

    pub(crate) fn show(self, content: Markup) -> Markup {
        let visit = visit::current();
        let events = self.app.as_ref().map_or("/events".to_owned(), |(app, _)| format!("/events?app={app}"));
        let body = html! {
            a.skip href="#main" { "Skip to content" }
            (top_bar(self.update_every.is_some()))
            (sidebar(self.section))
            main #main tabindex="-1" data-every=[self.update_every] data-events=(events) {
                div #stale data-keep role="status" {}
                @if visit.as_ref().is_some_and(|visit| !visit.is_current) {
                    div #behind { (notice(Tone::Warning, html! { "This controller reaches no leader. The page may be out of date, and changes fail." })) }
                }
                (self.heading())
                (content)
                @if let Some(done) = visit.as_ref().and_then(|visit| visit.done.as_ref()) {
                    div.toast #toast data-keep role="status" { (Icon::Good) span { (message(done)) } }
                }
            }
            dialog #search aria-label="Search" {
                form action="/search" { input type="search" name="q" aria-label="Search everything" placeholder="App, machine or page; try “shop logs”" autocomplete="off"; }
                div aria-live="polite" {}
            }
        };
        document(&format!("{}{}", self.state, self.title), body)
    }

    fn heading(&self) -> Markup {
        let above = self.section.map(Section::place).filter(|place| place.name != self.title && place.is_open());
        let project = visit::current().and_then(|visit| visit.project.clone());
        // A token for one app cannot open it.
        let has_project_page = visit::may(pontoon_api::Endpoint::ListData);
        html! {
            div.heading #heading {
                div {
                    div.trail {
                        @if let Some(above) = above { a href=(above.path) { (above.name) } span aria-hidden="true" { "/" } }
                        @if let Some(project) = project {
                            @if has_project_page { a href={ "/projects/" (project) } { (project) } } @else { span { (project) } }
                            span aria-hidden="true" { "/" }
                        }
                        h1 { (self.title) }
                    }
                    @if !self.about.is_empty() { p.hint { (message(&self.about)) } }
                }
                div.actions { (self.actions) }
            }
            @if let Some((app, current)) = &self.app {
                nav.tabs aria-label={ "Pages of the app " (app) } {
                    @for tab in Tab::ALL.iter().filter(|tab| tab.is_open()) {
                        a href=(tab.of(app)) aria-current=[(tab == current).then_some("page")] { (tab.place().name) }
                    }
                }
            }
        }
    }
}

fn brand() -> Markup {
    html! { a.brand href="/" { img src=(assets::url("icon.svg")) alt="" width="26" height="26"; "Pontoon" } }
}

fn top_bar(has_updates: bool) -> Markup {
    html! {
        header.top {
            button.menu type="button" popovertarget="sidebar" { (Icon::Lines) span.hidden { "Menu" } }
            (brand())
            a.button #open-search href="/search" { (Icon::Search) span { "Search" } kbd.scripted aria-hidden="true" { "Ctrl K" } }
            @if has_updates { button.quiet.scripted #pause type="button" { "Stop refreshing" } }
        }
    }
}

fn sidebar(current: Option<Section>) -> Markup {
    let open = Vec::from_iter(Section::ALL.iter().copied().filter(|section| section.place().is_open()));
    let user = visit::current().and_then(|visit| visit.account.user.clone());
    html! {
        nav #sidebar popover aria-label="Sections" {
            @for group in open.chunk_by(|one, next| one.group() == next.group()) {
                @if !group[0].group().is_empty() { p { (group[0].group()) } }
                @for section in group {
                    @let place = section.place();
                    a href=(place.path) aria-current=[(Some(*section) == current).then_some("page")] { (place.icon) (place.name) }
                }
            }
            form method="post" action="/sign-out" { @if let Some(user) = user { span.hint { (user.email) } } button { "Sign out" } }
        }
    }
}

fn document(title: &str, content: Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " – Pontoon" }
                link rel="icon" href=(assets::url("icon.svg")) type="image/svg+xml";
                link rel="stylesheet" href=(assets::url("style.css"));
                script type="module" src=(assets::url("pages.js")) {}
            }
            body { (content) }
        }
    }
}

/// A page for visitors who may not have signed in.
pub(crate) fn plain(title: &str, content: Markup) -> Markup {
    document(title, html! { main.plain #main { (brand()) div.card { (content) } } })
}

pub(crate) fn error(title: &str, why: &str) -> Markup {
    let content =
        html! { (refusal(Some(why))) p { "Go back in your browser, or " a href="/" { "go to the overview" } "." } };
    match visit::current() {
        Some(_) => Page::new(None, title).without_updates().show(content),
        None => plain(title, html! { h1 { (title) } (content) }),
    }
}
