//! Labels of apps and hosts as arguments. `KEY=VALUE` sets one, `KEY-` removes one, as in kubectl.

use pontoon_api::ChangeLabels;
use pontoon_model::labels::Labels;

use crate::error::Usage;

/// One label to set or remove.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Set(String, String),
    Unset(String),
}

impl Change {
    /// The name of the label, if it is set. (Setting and removing the same label is refused later.)
    fn sets(&self) -> Option<&str> {
        match self {
            Self::Set(name, _) => Some(name),
            Self::Unset(_) => None,
        }
    }
}

pub(crate) fn parse(text: &str) -> Result<Change, String> {
    let change = match (text.split_once('='), text.strip_suffix('-')) {
        (Some((name, value)), _) => Change::Set(name.to_owned(), value.to_owned()),
        (None, Some(name)) => Change::Unset(name.to_owned()),
        (None, None) => return Err("write KEY=VALUE to set a label, KEY- to remove one".into()),
    };
    let (Change::Set(name, _) | Change::Unset(name)) = &change;
    pontoon_model::labels::check_name(name).map_err(|error| error.to_string())?;
    Ok(change)
}

/// All changes together.
pub(crate) fn change(changes: Vec<Change>) -> Result<ChangeLabels, Usage> {
    Usage::unless_once(changes.iter().filter_map(Change::sets))?;
    let mut change = ChangeLabels::default();
    for one in changes {
        match one {
            Change::Set(name, value) => drop(change.set.insert(name.into(), value.into())),
            Change::Unset(name) => change.unset.push(name),
        }
    }
    pontoon_model::labels::check_change(&change.set, &change.unset).map_err(|error| Usage(error.to_string()))?;
    Ok(change)
}

/// `name=value, other=value`.
pub(crate) fn words(labels: &Labels) -> String {
    labels.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_set_or_removed() {
        assert_eq!(parse("team=blue"), Ok(Change::Set("team".into(), "blue".into())));
        assert_eq!(parse("note=a=b-"), Ok(Change::Set("note".into(), "a=b-".into())));
        assert_eq!(parse("team-"), Ok(Change::Unset("team".into())));
        for bad in ["team", "=x", "-", "a b=c"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
