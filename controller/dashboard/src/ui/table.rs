//! Tables, and lists that can grow.

use maud::{Markup, PreEscaped, html};

use super::{Icon, empty, id_of};
use crate::visit;

/// It fills a gallery of two, three or four columns.
const PAGE: usize = 24;
/// Fewer are read faster than they are searched.
const SEARCHED_FROM: usize = 10;

/// On a phone, each row is a block. Otherwise a wide table scrolls sideways, also by keyboard.
/// A column without a name has actions.
pub(crate) fn table(label: &str, columns: &[&str], rows: Markup) -> Markup {
    html! {
        div.scroll tabindex="0" role="region" aria-label={ "List of " (label) } {
            table {
                thead { tr { @for column in columns { th scope="col" { @if column.is_empty() { span.hidden { "Actions" } } (column) } } } }
                tbody { (labelled(columns, &rows)) }
            }
        }
    }
}

/// Gives each cell the name of its column. Text and attributes are escaped, so every `<` begins a tag.
fn labelled(columns: &[&str], rows: &Markup) -> Markup {
    let (mut all, mut names, mut inner_tables) = (String::new(), columns.iter(), 0);
    for part in rows.0.split_inclusive('<') {
        let (tag, rest) = part.split_at(part.find([' ', '>']).unwrap_or_default());
        all.push_str(tag);
        match (tag, inner_tables) {
            ("table", _) => inner_tables += 1,
            ("/table", _) => inner_tables -= 1,
            ("tr", 0) => names = columns.iter(),
            ("td" | "th", 0) => {
                let name = html! { (names.next().unwrap_or(&"")) };
                all.extend([" data-label=\"", &name.0, "\""]);
            }
            _ => {}
        }
        all.push_str(rest);
    }
    PreEscaped(all)
}

/// One page of the items that match a search. Both are parameters of the address, named after the list.
pub(crate) struct List<'a, T> {
    label: &'a str,
    search: String,
    all: usize,
    found: usize,
    /// From 1.
    page: usize,
    shown: Vec<(String, T)>,
    if_empty: Markup,
}

impl<'a, T> List<'a, T> {
    /// `text` is what is searched. It also tells rows apart when the page is updated.
    pub(crate) fn new(label: &'a str, items: impl IntoIterator<Item = T>, text: impl Fn(&T) -> String) -> Self {
        let (query, name) = (visit::query(), id_of(label));
        let search = query.text(&name).unwrap_or_default();
        let mut items = Vec::from_iter(items.into_iter().map(|item| (text(&item).to_lowercase(), item)));
        let (all, words) = (items.len(), search.to_lowercase());
        items.retain(|(text, _)| words.split_whitespace().all(|word| text.contains(word)));
        let found = items.len();
        let page = query.raw(&format!("{name}-page")).parse().unwrap_or(1).clamp(1, found.div_ceil(PAGE).max(1));
        let shown = items.into_iter().skip((page - 1) * PAGE).take(PAGE).collect();
        Self { label, search, all, found, page, shown, if_empty: html! {} }
    }

    pub(crate) fn or(self, icon: Icon, text: &str) -> Self {
        Self { if_empty: empty(icon, text), ..self }
    }

    pub(crate) fn table(self, columns: &[&str], cells: impl Fn(&T) -> Markup) -> Markup {
        let rows = html! { @for (text, item) in &self.shown { tr data-key=(format!("{text:.80}")) { (cells(item)) } } };
        self.around(table(self.label, columns, rows))
    }

    /// As a `ul` of this class.
    pub(crate) fn items(self, class: &str, item: impl Fn(&T) -> Markup) -> Markup {
        self.around(html! { ul class=(class) { @for (_, one) in &self.shown { (item(one)) } } })
    }

    fn around(&self, shown: Markup) -> Markup {
        if self.all == 0 {
            return self.if_empty.clone();
        }
        let (name, label) = (id_of(self.label), format!("Search {}", self.label));
        let (page_name, before) = (format!("{name}-page"), (self.page - 1) * PAGE);
        html! {
            @if self.all >= SEARCHED_FROM || !self.search.is_empty() {
                form.filter role="search" aria-label=(label) action=(visit::path()) {
                    @for (other, value) in visit::query().pairs().filter(|pair| pair.0 != name && pair.0 != page_name) {
                        input type="hidden" name=(other) value=(value);
                    }
                    input type="search" name=(name) value=(self.search) aria-label=(label) placeholder=(label);
                    button { "Filter" }
                }
            }
            @if self.found == 0 { (empty(Icon::Search, "Nothing matches this search.")) } @else { (shown) }
            @if self.found > PAGE {
                nav.pages aria-label={ "Pages of " (self.label) } {
                    span.hint { (before + 1) "–" (before + self.shown.len()) " of " (self.found) }
                    @if self.page > 1 { a.button href=(visit::here_with(&page_name, self.page - 1)) { "Previous" } }
                    @if before + PAGE < self.found { a.button href=(visit::here_with(&page_name, self.page + 1)) { "Next" } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_get_the_names_of_their_own_columns() {
        let inner = html! { table { tr { td { "<td >" } } } };
        let rows = html! { tr { th { (inner) } td {} } tr { td {} } };
        let expected = html! { tr { th data-label="A" { (inner) } td data-label="<" {} } tr { td data-label="A" {} } };
        assert_eq!(labelled(&["A", "<"], &rows).0, expected.0);
    }
}
