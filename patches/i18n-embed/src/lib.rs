//! Stands in for the crate with which age loads its translations: the names that age uses, and no languages
//! (docs/decisions/0005).

use unic_langid::LanguageIdentifier;

pub mod unic_langid {
    pub type LanguageIdentifier = String;
}

pub mod fluent {
    use super::{I18nAssets, I18nEmbedError, LanguageIdentifier, LanguageLoader};
    pub use crate::fluent_language_loader;

    pub struct FluentLanguageLoader;

    impl FluentLanguageLoader {
        pub fn load_languages(&self, _: &dyn I18nAssets, _: &[LanguageIdentifier]) -> Result<(), I18nEmbedError> {
            Ok(())
        }

        pub fn set_use_isolating(&self, _: bool) {}
    }

    impl LanguageLoader for FluentLanguageLoader {}
}

#[macro_export]
macro_rules! fluent_language_loader {
    () => {
        $crate::fluent::FluentLanguageLoader
    };
}

#[derive(Debug)]
pub enum I18nEmbedError {}

pub trait I18nAssets {}

impl<T> I18nAssets for T {}

pub trait LanguageLoader {}

pub trait Localizer {
    fn language_loader(&self) -> &dyn LanguageLoader;
    fn i18n_assets(&self) -> &dyn I18nAssets;
    fn select(&self, requested: &[LanguageIdentifier]) -> Result<Vec<LanguageIdentifier>, I18nEmbedError>;
}

pub fn select(
    _: &dyn LanguageLoader,
    _: &dyn I18nAssets,
    _: &[LanguageIdentifier],
) -> Result<Vec<LanguageIdentifier>, I18nEmbedError> {
    Ok(Vec::new())
}
