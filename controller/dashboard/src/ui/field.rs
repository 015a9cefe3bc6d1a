//! One input with its label, hint and error.

use maud::{Markup, Render, html};

use crate::text::message;

#[derive(Clone, PartialEq)]
enum Kind {
    /// With its `type`.
    Input(&'static str),
    /// With its `autocomplete`.
    Password(&'static str),
    /// With its rows.
    Area(usize),
    /// Values and their texts.
    Select(Vec<(String, String)>),
    Switch,
    File,
    Folder,
}

#[derive(Clone)]
pub(crate) struct Field {
    kind: Kind,
    pub(super) name: String,
    label: String,
    value: String,
    hint: String,
    example: &'static str,
    is_required: bool,
    is_wide: bool,
    pub(super) is_main: bool,
}

/// Of a field whose form has come back.
#[derive(Default)]
pub(super) struct Entered<'a> {
    pub(super) value: Option<&'a str>,
    pub(super) error: Option<&'a str>,
    /// Whether somebody else has saved another value meanwhile.
    pub(super) is_outdated: bool,
}

impl Field {
    fn new(kind: Kind, name: &str, label: &str) -> Self {
        let (is_wide, (value, hint)) = (matches!(kind, Kind::Area(_)), Default::default());
        Self {
            kind,
            name: name.to_owned(),
            label: label.to_owned(),
            value,
            hint,
            example: "",
            is_required: false,
            is_main: false,
            is_wide,
        }
    }

    /// With whether it is a checkbox.
    pub(super) fn label(&self) -> (&str, bool) {
        (&self.label, self.kind == Kind::Switch)
    }

    pub(crate) fn text(name: &str, label: &str) -> Self {
        Self::new(Kind::Input("text"), name, label)
    }

    pub(crate) fn number(name: &str, label: &str) -> Self {
        Self::new(Kind::Input("number"), name, label)
    }

    pub(crate) fn email(name: &str, label: &str) -> Self {
        Self::new(Kind::Input("email"), name, label)
    }

    pub(crate) fn moment(name: &str, label: &str) -> Self {
        Self::new(Kind::Input("datetime-local"), name, label)
    }

    /// Browsers do not fill in the visitor's own password here.
    pub(crate) fn secret(name: &str, label: &str) -> Self {
        Self::new(Kind::Password("new-password"), name, label)
    }

    pub(crate) fn current_password(name: &str) -> Self {
        Self::new(Kind::Password("current-password"), name, "Current password").required()
    }

    pub(crate) fn new_password(name: &str) -> Self {
        let least = pontoon_api::accounts::PASSWORD_LENGTH.start();
        Self::secret(name, "New password")
            .required()
            .hint(format!("At least {least} characters. A few unrelated words work well."))
    }

    pub(crate) fn area(name: &str, label: &str, rows: usize) -> Self {
        Self::new(Kind::Area(rows), name, label)
    }

    pub(crate) fn select(
        name: &str,
        label: &str,
        options: impl IntoIterator<Item = (impl ToString, impl ToString)>,
    ) -> Self {
        Self::new(
            Kind::Select(options.into_iter().map(|(value, text)| (value.to_string(), text.to_string())).collect()),
            name,
            label,
        )
    }

    /// A choice whose values are their own texts.
    pub(crate) fn one_of(name: &str, label: &str, values: impl IntoIterator<Item: ToString>) -> Self {
        Self::select(name, label, values.into_iter().map(|value| (value.to_string(), value.to_string())))
    }

    /// Puts an option without a value first.
    pub(crate) fn or_none(mut self, text: &str) -> Self {
        if let Kind::Select(options) = &mut self.kind {
            options.insert(0, (String::new(), text.to_owned()));
        }
        self
    }

    pub(crate) fn switch(name: &str, label: &str, is_on: bool) -> Self {
        Self::new(Kind::Switch, name, label).maybe(is_on.then_some(true)).wide()
    }

    pub(crate) fn file(name: &str, label: &str) -> Self {
        Self::new(Kind::File, name, label)
    }

    /// Browsers send a folder as its files, each with its path; so this works without script.
    pub(crate) fn folder(name: &str, label: &str) -> Self {
        Self::new(Kind::Folder, name, label)
    }

    pub(crate) fn value(self, value: impl ToString) -> Self {
        Self { value: value.to_string(), ..self }
    }

    pub(crate) fn maybe(self, value: Option<impl ToString>) -> Self {
        Self { value: value.map(|value| value.to_string()).unwrap_or_default(), ..self }
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: hint.into(), ..self }
    }

    pub(crate) fn example(self, example: &'static str) -> Self {
        Self { example, ..self }
    }

    pub(crate) fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    pub(crate) fn wide(self) -> Self {
        Self { is_wide: true, ..self }
    }

    /// What its form is about, so it is marked if a refusal names no other field.
    pub(crate) fn main(self) -> Self {
        Self { is_main: true, ..self.required().wide() }
    }

    pub(super) fn is_upload(&self) -> bool {
        matches!(self.kind, Kind::File | Kind::Folder)
    }

    /// Tells later whether the field was touched; by default of its saved value.
    pub(super) fn fingerprint(&self, value: Option<&str>) -> String {
        pontoon_model::Digest::of_json(&(&self.name, value.unwrap_or(&self.value))).short()
    }

    pub(super) fn differs_from(&self, entered: &Entered) -> bool {
        entered.value.is_some_and(|value| value != self.value)
    }

    pub(super) fn draw(&self, form: &str, entered: &Entered) -> Markup {
        let id = format!("{form}-{}", self.name);
        let saved = match self.kind {
            Kind::Switch if self.value.is_empty() => "off",
            Kind::Switch => "on",
            _ => &self.value,
        };
        html! {
            div.field.wide[self.is_wide].switch[self.kind == Kind::Switch] {
                label for=(id) { (self.label) }
                (self.input(&id, entered.value.unwrap_or(&self.value), entered.error.is_some()))
                div #{ (id) "-notes" } {
                    @if let Some(error) = entered.error { p.error.refusal role="alert" { (message(error)) } }
                    @if entered.is_outdated && entered.value != Some(&self.value) && !saved.is_empty() { p.saved { "Saved meanwhile: " (saved) } }
                    @if entered.value.is_some() && self.is_upload() { p.saved.unscripted { "Choose it again, if you had." } }
                    @if !self.hint.is_empty() && entered.error.is_none() { p.hint { (message(&self.hint)) } }
                }
            }
        }
    }

    fn input(&self, id: &str, value: &str, is_wrong: bool) -> Markup {
        let (name, notes, invalid) = (&self.name, format!("{id}-notes"), is_wrong.then_some("true"));
        let (example, required) = (Some(self.example).filter(|text| !text.is_empty()), self.is_required);
        let (kind, autocomplete) = match self.kind {
            Kind::Input(kind) => (kind, "off"),
            Kind::Password(autocomplete) => ("password", autocomplete),
            _ => ("", ""),
        };
        html! {
            @match &self.kind {
                Kind::Input(_) | Kind::Password(_) => {
                    input #(id) type=(kind) name=(name) value=(value) placeholder=[example] required[required] autocomplete=(autocomplete) spellcheck="false"
                        min=[(kind == "number").then_some(0)] step=[(kind == "datetime-local").then_some(1)]
                        aria-describedby=(notes) aria-invalid=[invalid] autofocus[is_wrong];
                }
                // Browsers drop the first line end.
                Kind::Area(rows) => {
                    textarea #(id) name=(name) rows=(rows) placeholder=[example] required[required] autocomplete="off" spellcheck="false"
                        aria-describedby=(notes) aria-invalid=[invalid] autofocus[is_wrong] { "\n" (value) }
                }
                Kind::Select(options) => {
                    select #(id) name=(name) required[required] aria-describedby=(notes) aria-invalid=[invalid] autofocus[is_wrong] {
                        @for (option, text) in options { option value=(option) selected[option == value] { (text) } }
                    }
                }
                Kind::Switch => {
                    input #(id) type="checkbox" name=(name) value="true" checked[value == "true"] required[required] aria-describedby=(notes) aria-invalid=[invalid];
                }
                Kind::File | Kind::Folder => {
                    input #(id) type="file" name=(name) webkitdirectory[self.kind == Kind::Folder] required[required]
                        data-limits=[(self.kind == Kind::Folder).then(crate::upload::limits)]
                        aria-describedby=(notes) aria-invalid=[invalid];
                }
            }
        }
    }
}

/// Outside of a [`super::Form`].
impl Render for Field {
    fn render(&self) -> Markup {
        self.draw("field", &Entered::default())
    }
}
