//! Stands in for the crate with which age embeds its translations, and embeds nothing (docs/decisions/0005).

use proc_macro::TokenStream;

#[proc_macro_derive(RustEmbed, attributes(folder))]
pub fn embed_nothing(_: TokenStream) -> TokenStream {
    TokenStream::new()
}
