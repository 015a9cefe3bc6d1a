//! Where the manual is. It is not part of the binary.

use crate::pages::prelude::*;

/// Set by whoever publishes a release.
const URL: Option<&str> = option_env!("PONTOON_MANUAL_URL");

pub(super) fn routes() -> Routes {
    vec![("/manual", get(show))]
}

async fn show() -> Answer<Markup> {
    Ok(Page::of(Section::Manual).without_updates().show(html! {
        div.card.narrow {
            @if let Some(url) = URL { p { "Read the manual of this version at " (ui::web_link(url)) "." } }
            p { (message("In Pontoon's source, the manual begins at `docs/README.md`. `make book` makes it a site.")) }
            p { (message("`pontoon help` lists all commands, and `--help` explains each of them.")) }
            p { "The " a href="/reference" { "API reference" } " describes every endpoint." }
        }
    }))
}
