//! The components that all pages are made of. Their styles are in `assets/style`.

mod badge;
pub(crate) mod chart;
pub(crate) mod controls;
mod field;
mod form;
mod icon;
pub(crate) mod log;
pub(crate) mod navigation;
pub(crate) mod page;
mod table;

pub(crate) use badge::{Rated, Tone, badge};
pub(crate) use field::Field;
pub(crate) use form::Form;
pub(crate) use icon::Icon;
use maud::{Markup, Render, html};
use pontoon_api::{Endpoint, Offer};
use pontoon_model::AppName;
pub(crate) use table::{List, table};

use crate::text::{advice, message};
use crate::visit::may;

/// A titled part of a page. One without content is left out, as when it has only a form that the visitor may not use.
pub(crate) struct Card<'a> {
    title: &'a str,
    about: &'a str,
    actions: Markup,
}

pub(crate) fn card(title: &str) -> Card<'_> {
    Card { title, about: "", actions: html! {} }
}

impl<'a> Card<'a> {
    pub(crate) fn about(self, about: &'a str) -> Self {
        Self { about, ..self }
    }

    pub(crate) fn action(mut self, action: impl Render) -> Self {
        action.render_to(&mut self.actions.0);
        self
    }

    pub(crate) fn show(self, content: impl Render) -> Markup {
        let content = content.render();
        html! {
            @if !content.0.is_empty() || !self.actions.0.is_empty() {
                section.card #(id_of(self.title)) {
                    div.heading {
                        div { h2 { (self.title) } @if !self.about.is_empty() { p.hint { (message(self.about)) } } }
                        div.actions { (self.actions) }
                    }
                    (content)
                }
            }
        }
    }
}

fn id_of(title: &str) -> String {
    title.to_lowercase().replace(|sign: char| !sign.is_ascii_alphanumeric(), "-")
}

pub(crate) fn notice(tone: Tone, content: Markup) -> Markup {
    html! { div.notice.(tone.class()) { (tone.icon()) div { (content) } } }
}

/// Messages of the API.
pub(crate) fn notices(tone: Tone, texts: impl IntoIterator<Item: AsRef<str>>) -> Markup {
    html! { @for text in texts { (notice(tone, message(text.as_ref()))) } }
}

/// Why a form was refused, if it was.
pub(crate) fn refusal(why: Option<&str>) -> Markup {
    html! { @if why.is_some() { div.refusal role="alert" { (notices(Tone::Bad, why)) } } }
}

/// A refusal of the API, with the buttons of what would lift it.
pub(crate) fn refusal_with(tone: Tone, why: &str, offers: &[Offer]) -> Markup {
    let buttons = crate::pages::actions::buttons(offers);
    notice(tone, html! { (advice(why, offers)) @if !offers.is_empty() { div.actions { (buttons) } } })
}

/// In place of a list: that it is empty, and what fills it.
pub(crate) fn empty(icon: Icon, text: &str) -> Markup {
    html! { div.empty { (icon) p { (message(text)) } } }
}

/// An entry of `dl.facts` or `dl.tiles`.
pub(crate) fn fact(name: &str, value: impl Render) -> Markup {
    html! { div { dt { (name) } dd { (value) } } }
}

/// A link that looks like a button, for those who may use what it leads to, and are not there yet.
pub(crate) fn offer(endpoint: Endpoint, to: impl AsRef<str>, text: &str) -> Markup {
    html! { @if may(endpoint) && to.as_ref() != crate::visit::path() { a.button href=(to.as_ref()) { (text) } } }
}

pub(crate) fn app_link(app: &AppName) -> Markup {
    html! { a href={ "/apps/" (app) } { (app) } }
}

pub(crate) fn host_link(host: &pontoon_model::HostName) -> Markup {
    html! { @if may(Endpoint::ListHosts) { a href={ "/hosts/" (host) } { (host) } } @else { (host) } }
}

/// Catalogues and forges supply some of these, so other schemes stay text.
pub(crate) fn web_link(url: &str) -> Markup {
    match url.strip_prefix("https://").or(url.strip_prefix("http://")) {
        Some(rest) => html! { a href=(url) rel="noreferrer" { (rest.trim_end_matches('/')) } },
        None => html! { (url) },
    }
}

/// A command or token, with a button that copies it.
pub(crate) fn to_copy(text: &str) -> Markup {
    html! { div.copyable { pre { (text) } button.copy.scripted type="button" { "Copy" } } }
}

pub(crate) fn meter(used: u64, whole: u64, name: &str) -> Markup {
    let percent = used.saturating_mul(100) / whole.max(1);
    html! { span.meter { meter min="0" max="100" high="90" value=(percent) aria-label=(name) {} (percent) "%" } }
}

/// A choice in a `ul.gallery`.
pub(crate) fn tile(to: &str, picture: impl Render, title: &str, about: impl Render) -> Markup {
    html! { li.tile { span.picture aria-hidden="true" { (picture) } div { a href=(to) { (title) } p.hint { (about) } } } }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_web_addresses_become_links() {
        assert_eq!(super::web_link("javascript:alert(1)//https://").0, "javascript:alert(1)//https://");
        assert!(super::web_link("https://example.org/").0.ends_with(">example.org</a>"));
    }
}
