//! The values of a form. Each way to read one names the field if it fails.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use pontoon_kit::clock;
use pontoon_model::{Digest, MemoryBytes, Timestamp};
use serde::de::DeserializeOwned;

use crate::failure::{Answer, Failure};

/// More than the variables that an app may have.
const MOST_FIELDS: usize = 2_000;

/// Names that begin with `_` are not typed by anybody: see [`crate::ui::Form`].
#[derive(Clone, Default)]
pub(crate) struct Typed(Vec<(String, String)>);

impl Typed {
    pub(crate) fn parse(encoded: &[u8]) -> Answer<Self> {
        let mut typed = Self::default();
        form_urlencoded::parse(encoded).try_for_each(|(name, value)| typed.add(&name, &value))?;
        Ok(typed)
    }

    pub(crate) fn add(&mut self, name: &str, value: &str) -> Answer<()> {
        if self.0.len() == MOST_FIELDS {
            return Err(Failure::invalid(format!("A form may have {MOST_FIELDS} fields.")));
        }
        // Browsers send line ends as CR LF.
        self.0.push((name.to_owned(), value.replace("\r\n", "\n")));
        Ok(())
    }

    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The fields whose names begin with `prefix`, by the rest of their names.
    pub(crate) fn group<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.pairs().filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value)))
    }

    /// Exactly as it was typed; empty if it is missing.
    pub(crate) fn raw(&self, name: &str) -> &str {
        self.pairs().find(|pair| pair.0 == name).map_or("", |pair| pair.1)
    }

    /// Without the space around it; `None` if nothing is left.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        Some(self.raw(name).trim_start_matches('\u{feff}').trim().to_owned()).filter(|text| !text.is_empty())
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.raw(name) == "true"
    }

    fn read<T, E: Display>(&self, name: &str, read: impl Fn(&str) -> Result<T, E>) -> Answer<Option<T>> {
        self.text(name).map(|text| read(&text).map_err(|error| Failure::of_field(name, error))).transpose()
    }

    pub(crate) fn optional<T: FromStr<Err: Display>>(&self, name: &str) -> Answer<Option<T>> {
        self.read(name, str::parse)
    }

    pub(crate) fn get<T: FromStr<Err: Display>>(&self, name: &str) -> Answer<T> {
        required(name, self.optional(name)?)
    }

    pub(crate) fn size(&self, name: &str) -> Answer<Option<MemoryBytes>> {
        self.read(name, MemoryBytes::typed)
    }

    /// As the CLI reads it.
    pub(crate) fn domain(&self, name: &str) -> Answer<Option<pontoon_model::Domain>> {
        self.read(name, pontoon_api::traffic::typed_domain::parse)
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Answer<Option<T>> {
        self.read(name, |text| text.parse().map_err(|_| "Enter a whole number that is not too large, as in 2."))
    }

    pub(crate) fn count<T: FromStr>(&self, name: &str) -> Answer<T> {
        required(name, self.number(name)?)
    }

    /// A variant by the word that the API has for it.
    pub(crate) fn choice<T: DeserializeOwned>(&self, name: &str) -> Answer<T> {
        serde_json::from_value(self.text(name).into())
            .map_err(|_| Failure::of_field(name, "Choose one of the options."))
    }

    /// A time such as `90s`, as a number of `unit`.
    pub(crate) fn duration<T: TryFrom<u128>>(&self, name: &str, unit: Duration) -> Answer<Option<T>> {
        self.read(name, |text| {
            let time = humantime::parse_duration(text)
                .map_err(|_| "Enter a time with its unit, as in 30s, 10m or 2h.")?
                .as_nanos();
            if !time.is_multiple_of(unit.as_nanos()) {
                return Err(format!("Enter a multiple of {}.", humantime::format_duration(unit)));
            }
            T::try_from(time / unit.as_nanos()).map_err(|_| "This time is too long.".to_owned())
        })
    }

    pub(crate) fn seconds<T: TryFrom<u128>>(&self, name: &str) -> Answer<Option<T>> {
        self.duration(name, Duration::from_secs(1))
    }

    /// A date and a time in UTC.
    pub(crate) fn moment(&self, name: &str) -> Answer<Option<Timestamp>> {
        self.read(name, |text| {
            clock::parse_rfc3339(&format!("{text}Z")).map(Timestamp).ok_or("Enter a time, as in 2026-01-31T14:30:00.")
        })
    }

    /// Separated by commas or space.
    pub(crate) fn words<T: FromStr<Err: Display>, C: FromIterator<T>>(&self, name: &str) -> Answer<C> {
        let words = self.raw(name).split([',', ' ', '\n']).filter(|word| !word.is_empty());
        words.map(|word| word.parse().map_err(|error| Failure::of_field(name, format!("{word}: {error}")))).collect()
    }

    /// Lines of `NAME = VALUE`, as [`crate::text::as_lines`] writes them.
    pub(crate) fn lines<K: FromStr<Err: Display> + Ord, V: FromStr<Err: Display>>(
        &self,
        name: &str,
    ) -> Answer<BTreeMap<K, V>> {
        let mut all = BTreeMap::new();
        for (number, line) in (1..).zip(self.raw(name).lines()).filter(|(_, line)| !line.trim().is_empty()) {
            let refused = |why: &dyn Display| Failure::of_field(name, format!("Line {number}: {why}"));
            let (key, value) = line.split_once('=').ok_or_else(|| refused(&"write NAME = VALUE"))?;
            let key = key.trim().parse().map_err(|error| refused(&error))?;
            if all.insert(key, value.trim().parse().map_err(|error| refused(&error))?).is_some() {
                return Err(refused(&"an earlier line has this name"));
            }
        }
        Ok(all)
    }

    /// The text of a `.env` file.
    pub(crate) fn variables(&self, name: &str) -> Answer<BTreeMap<String, String>> {
        pontoon_kit::dotenv::parse(self.raw(name).trim_start_matches('\u{feff}'))
            .map_err(|error| Failure::of_field(name, error))
    }

    /// Changes with every field that was there before a review.
    pub(crate) fn fingerprint(&self) -> String {
        Digest::of_json(&Vec::from_iter(
            self.pairs().filter(|(name, _)| !name.starts_with('_') && !name.starts_with("review.")),
        ))
        .short()
    }
}

pub(crate) fn required<T>(name: &str, value: Option<T>) -> Answer<T> {
    value.ok_or_else(|| Failure::of_field(name, "Fill in this field."))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn typed(value: &str) -> Typed {
        Typed::parse(format!("a={}", crate::text::in_query(value)).as_bytes()).unwrap()
    }

    #[test]
    fn a_pasted_file_may_have_a_byte_order_mark_and_any_line_ends() {
        let read = typed("\u{feff}A=1\r\nexport B='x\r\ny'\r\n").variables("a").unwrap();
        assert_eq!(read, [("A".into(), "1".into()), ("B".into(), "x\ny".into())].into());
    }

    #[test]
    fn what_cannot_be_stored_exactly_is_refused_with_its_field() {
        assert_eq!(typed("1h 30m").seconds("a").unwrap(), Some(5_400_u32));
        assert_eq!(typed("1970-01-01T00:01").moment("a").unwrap(), Some(Timestamp(60_000)));
        for refused in [
            typed("1500ms").seconds::<u32>("a").unwrap_err(),
            typed("200years").seconds::<u32>("a").unwrap_err(),
            typed("-1").count::<u32>("a").unwrap_err(),
            typed(" ").count::<u32>("a").unwrap_err(),
            typed("x = 1\nx = 2").lines::<String, u32>("a").unwrap_err(),
        ] {
            assert_eq!(refused.field.as_deref(), Some("a"), "{}", refused.message);
        }
    }
}
