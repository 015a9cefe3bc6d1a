//! Forms, in the page or in a dialog. A form is only drawn for those who may call its endpoint.
//!
//! Hidden fields tell [`crate::submit`] where it came from (`_page`, `_form`), and carry its idempotency key (`_key`) and the revision
//! and the values (`_shown`) of the settings that it shows.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use maud::{Markup, Render, html};
use pontoon_api::Endpoint;
use pontoon_model::Digest;

use super::field::{Entered, Field};
use super::{Tone, controls, notice, refusal_with};
use crate::submit::{Returned, revision_field};
use crate::text::{joined, message};
use crate::typed::Typed;
use crate::visit::{self, Visit, may};

pub(crate) struct Form {
    endpoint: Endpoint,
    action: String,
    verb: String,
    /// What the verb applies to. In a row of a table, only screen readers need it.
    subject: String,
    hidden: Vec<(&'static str, String)>,
    content: Markup,
    fields: Vec<Field>,
    more: Vec<Field>,
    version: Option<u64>,
    is_destructive: bool,
    is_reviewed: bool,
    page: Option<&'static str>,
}

impl Form {
    pub(crate) fn new(endpoint: Endpoint, action: impl Into<String>, verb: impl Into<String>) -> Self {
        let (subject, hidden, content, fields, more) = Default::default();
        Self {
            endpoint,
            action: action.into(),
            verb: verb.into(),
            subject,
            hidden,
            content,
            fields,
            more,
            version: None,
            is_destructive: false,
            is_reviewed: false,
            page: None,
        }
    }

    pub(crate) fn subject(self, subject: impl ToString) -> Self {
        Self { subject: format!(" {}", subject.to_string()), ..self }
    }

    pub(crate) fn hidden(mut self, name: &'static str, value: impl ToString) -> Self {
        self.hidden.push((name, value.to_string()));
        self
    }

    /// The subject, which the handler gets as the field `item`.
    pub(crate) fn item(self, item: impl ToString) -> Self {
        self.hidden("item", item.to_string()).subject(item)
    }

    /// Above the fields.
    pub(crate) fn content(self, content: Markup) -> Self {
        Self { content, ..self }
    }

    pub(crate) fn fields(mut self, fields: impl IntoIterator<Item = Field>) -> Self {
        self.fields.extend(fields);
        self
    }

    /// Fields that few need, folded away.
    pub(crate) fn more(mut self, fields: impl IntoIterator<Item = Field>) -> Self {
        self.more.extend(fields);
        self
    }

    /// For settings that have a version of their own, instead of a revision.
    pub(crate) fn version(self, version: u64) -> Self {
        Self { version: Some(version), ..self }
    }

    /// For a form in the answer to another form, which cannot be drawn again. That page must have one with the same action and fields.
    pub(crate) fn returning_to(self, page: &'static str) -> Self {
        Self { page: Some(page), ..self }
    }

    /// Puts `new` in the place of the field of that name.
    pub(crate) fn replacing(mut self, new: Field) -> Self {
        if let Some(old) = self.fields.iter_mut().chain(&mut self.more).find(|old| old.name == new.name) {
            *old = new;
        }
        self
    }

    /// Its handler always asks for a review first.
    pub(crate) fn reviewed(self) -> Self {
        Self { is_reviewed: true, ..self }
    }

    pub(crate) fn destructive(self) -> Self {
        Self { is_destructive: true, ..self }
    }

    /// A destructive action, which first says what it interrupts.
    pub(crate) fn ask(self, effect: impl AsRef<str>) -> Markup {
        self.destructive().dialog(effect)
    }

    pub(crate) fn dialog(self, about: impl AsRef<str>) -> Markup {
        let opener = self.verb.clone();
        self.dialog_behind(&opener, about)
    }

    /// A popover opens without script; with it, the dialog is modal.
    pub(crate) fn dialog_behind(self, opener: &str, about: impl AsRef<str>) -> Markup {
        if !may(self.endpoint) {
            return html! {};
        }
        let (id, is_open) = (format!("{}-dialog", self.id()), self.returned().is_some());
        let cancel = html! {
            @if is_open { a.button.close href=(visit::path()) { "Cancel" } }
            @else { button.close type="button" popovertarget=(id) popovertargetaction="hide" autofocus[self.fields.is_empty()] { "Cancel" } }
        };
        html! {
            button.danger[self.is_destructive] #{ (id) "-opener" } type="button" popovertarget=(id) { (opener) span.hidden { (self.subject) } }
            dialog #(id) popover[!is_open] open[is_open] aria-label={ (opener) (self.subject) } {
                h2 { (opener) (self.subject) @if self.is_destructive { "?" } }
                p { (message(about.as_ref())) }
                (self.draw(Some(cancel)))
            }
        }
    }

    /// For a form that is a page of its own.
    pub(crate) fn with_cancel(self, back: &str) -> Markup {
        self.draw(Some(html! { a.button href=(back) { "Cancel" } }))
    }

    /// Why it was refused, with its labels in the place of flags.
    fn reworded(&self, refusal: &str) -> String {
        let named = |name: &str| self.fields.iter().chain(&self.more).find(|field| field.name == name);
        controls::with_labels(refusal, |name| named(name).map(Field::label))
    }

    fn id(&self) -> String {
        format!("form-{}", Digest::of_json(&(&self.action, &self.hidden)).short())
    }

    fn returned(&self) -> Option<Arc<Returned>> {
        visit::current()?.returned.clone().filter(|returned| returned.typed.raw("_form") == self.id())
    }

    /// The field that a failure names, or else the first that the API's message names, or else the main or only one.
    fn wrong_field(&self, Returned { failure, .. }: &Returned) -> Option<&str> {
        let named =
            |name: &str| self.fields.iter().chain(&self.more).find(|field| field.name.eq_ignore_ascii_case(name));
        let cause = failure.message.split([';', '`']).next().unwrap_or_default();
        let in_message = || cause.split(|sign: char| !sign.is_alphanumeric() && sign != '_').find_map(named);
        let only = self.fields.first().filter(|_| self.fields.len() + self.more.len() == 1);
        let main = self.fields.iter().find(|field| field.is_main).or(only);
        let found = failure.field.as_deref().map_or_else(|| in_message().or(main), named);
        found.filter(|_| failure.is_about_input()).map(|field| field.name.as_str())
    }

    fn revision(&self, visit: &Visit) -> Option<String> {
        let revision = visit.operations.revisions.get(self.endpoint.name()).map(ToString::to_string);
        self.version.map(|version| version.to_string()).or(revision)
    }

    fn hidden_fields(&self, visit: &Visit, returned: Option<&Returned>) -> Markup {
        // After a server error the change may have been applied, so sending it again must count as a retry.
        let key = returned
            .filter(|returned| returned.failure.status.is_server_error())
            .and_then(|returned| returned.typed.text("_key"));
        html! {
            input type="hidden" name="_page" value=[self.page.or(visit.uri.path_and_query().map(|page| page.as_str()))];
            input type="hidden" name="_form" value=(self.id());
            input type="hidden" name="_key" value=(key.unwrap_or_else(|| format!("{:032x}", rand::random::<u128>())));
            @if let Some(revision) = self.revision(visit) {
                input type="hidden" name=(revision_field(self.endpoint)) value=(revision);
                input type="hidden" name="_shown" value=(joined(self.fields.iter().chain(&self.more).map(|field| field.fingerprint(None))));
            }
            @for (name, value) in &self.hidden { input type="hidden" name=(name) value=(value); }
        }
    }

    fn draw(&self, cancel: Option<Markup>) -> Markup {
        let Some(visit) = visit::current().filter(|_| may(self.endpoint)) else { return html! {} };
        let (id, returned) = (self.id(), self.returned());
        let returned = returned.as_deref().inspect(|returned| returned.is_shown.store(true, Ordering::Relaxed));
        let typed = returned.map(|returned| &returned.typed);
        let is_outdated =
            typed.is_some_and(|typed| typed.text(&revision_field(self.endpoint)) != self.revision(&visit));
        let is_conflict =
            is_outdated && returned.is_some_and(|returned| returned.failure.status == http::StatusCode::CONFLICT);
        let offers = returned.map_or(&[][..], |returned| &returned.failure.actions);
        let wrong =
            returned.filter(|_| !is_conflict && offers.is_empty()).and_then(|returned| self.wrong_field(returned));
        let review =
            returned.and_then(|returned| Some((returned.failure.review.as_ref()?, returned.typed.fingerprint())));
        let why = returned.filter(|_| review.is_none()).map(|returned| self.reworded(&returned.failure.message));
        let why = why.as_deref();
        let entered = |field: &Field| {
            // A field that was not touched gets what somebody else may have saved meanwhile.
            let is_touched =
                |typed: &&Typed| !typed.raw("_shown").contains(&field.fingerprint(Some(typed.raw(&field.name))));
            let value = typed.filter(is_touched).map(|typed| typed.raw(&field.name));
            let is_outdated =
                is_outdated && typed.is_some_and(|typed| !typed.raw("_shown").contains(&field.fingerprint(None)));
            Entered { value, error: why.filter(|_| wrong == Some(&field.name)), is_outdated }
        };
        let fields =
            |fields: &[Field]| html! { div.fields { @for field in fields { (field.draw(&id, &entered(field))) } } };
        let unfolds = self.more.iter().any(|field| wrong == Some(&field.name) || field.differs_from(&entered(field)));
        let is_bare = self.fields.is_empty() && self.content.0.is_empty() && cancel.is_none();
        let has_files = self.fields.iter().any(Field::is_upload);
        html! {
            form.form.bare[is_bare] #(id) method="post" action=(self.action) enctype=[has_files.then_some("multipart/form-data")] {
                (self.hidden_fields(&visit, returned))
                @if let Some(why) = why.filter(|_| wrong.is_none()) {
                    div.refusal role="alert" { (refusal_with(Tone::Bad, why, offers)) }
                }
                @if is_outdated && !is_conflict { (notice(Tone::Warning, html! { "Somebody else has changed these settings meanwhile." })) }
                (self.content)
                @if !self.fields.is_empty() { (fields(&self.fields)) }
                @if !self.more.is_empty() { details open[unfolds] { summary { "More options" } (fields(&self.more)) } }
                @if let Some((review, _)) = &review { div.review tabindex="-1" autofocus { h2 { "Review" } (review) } }
                div.actions {
                    @if let Some((_, fingerprint)) = &review {
                        button.primary name="_confirmed" value=(fingerprint) { (self.verb) (self.subject) }
                    } @else if self.is_reviewed {
                        button.primary { "Review" }
                    } @else {
                        button.primary[!is_bare].danger[self.is_destructive] { span { (self.verb) span.hidden[is_bare] { (self.subject) } } }
                    }
                    @if let Some(cancel) = cancel { (cancel) }
                }
            }
        }
    }
}

impl Render for Form {
    fn render(&self) -> Markup {
        self.draw(None)
    }
}
