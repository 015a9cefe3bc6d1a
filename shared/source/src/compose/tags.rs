//! The tags `!reset` and `!override`, which drop what earlier files say about a key. Values have no tags, so the mapping with such a key gets
//! a marker beside it until all files are merged.

use anyhow::{Context, ensure};
use serde_json::{Map, Value};
use serde_saphyr::granit_parser::{Event, Parser};

/// Begins the name of a marker. The rest is that of the key.
const MARKER: &str = "\0replaces ";

/// Where the parser is in a mapping or a list.
enum Place {
    BeforeKey,
    AtValue(String),
    InList,
}

/// `top` was parsed from `text`.
pub(super) fn mark(top: &mut Value, text: &str) -> anyhow::Result<()> {
    if !text.contains("!reset") && !text.contains("!override") {
        return Ok(());
    }
    let mut places = Vec::new();
    for (event, _) in Parser::new_from_str(text).map_while(Result::ok) {
        let (tag, opened) = match &event {
            Event::Scalar { value, .. } if matches!(places.last(), Some(Place::BeforeKey)) => {
                places.pop();
                places.push(Place::AtValue(value.to_string()));
                continue;
            }
            Event::Scalar { tag, .. } => (tag.as_ref(), None),
            Event::MappingStart { tag, .. } => (tag.as_ref(), Some(Place::BeforeKey)),
            Event::SequenceStart { tag, .. } => (tag.as_ref(), Some(Place::InList)),
            Event::MappingEnd { .. } | Event::SequenceEnd { .. } => {
                places.pop();
                (None, None)
            }
            Event::Alias { .. } => (None, None),
            _ => continue,
        };
        if let Some(tag) = tag.map(|tag| tag.suffix()).filter(|tag| ["reset", "override"].contains(tag)) {
            mark_one(top, &places, tag)?;
        }
        match (opened, places.last_mut()) {
            (Some(place), _) => places.push(place),
            (None, Some(place @ Place::AtValue(_))) => *place = Place::BeforeKey,
            (None, _) => {}
        }
    }
    Ok(())
}

fn mark_one(top: &mut Value, places: &[Place], tag: &str) -> anyhow::Result<()> {
    let keys = places.iter().map(|place| if let Place::AtValue(key) = place { Some(key.as_str()) } else { None });
    let keys = Option::<Vec<_>>::from_iter(keys);
    let (last, above) = keys
        .as_ref()
        .and_then(|keys| keys.split_last())
        .with_context(|| format!("!{tag} must follow a key outside of lists"))?;
    ensure!(
        !above.iter().any(|key| key.starts_with("x-")),
        "!{tag} is not supported in an extension; write it in the service"
    );
    // It is not there if it was within another value that is reset.
    if let Some(mapping) = above.iter().try_fold(top, |value, key| value.get_mut(key)).and_then(Value::as_object_mut) {
        if tag == "reset" {
            mapping.remove(*last);
        }
        mapping.insert(format!("{MARKER}{last}"), Value::Null);
    }
    Ok(())
}

/// Removes from `earlier` what `later` replaces.
pub(super) fn apply(earlier: &mut Value, later: &Map<String, Value>) {
    if let Some(earlier) = earlier.as_object_mut() {
        later.keys().filter_map(|key| key.strip_prefix(MARKER)).for_each(|key| drop(earlier.remove(key)));
    }
}

pub(super) fn is_marker(key: &str) -> bool {
    key.starts_with(MARKER)
}

pub(super) fn forget(value: &mut Value) {
    if let Some(mapping) = value.as_object_mut() {
        mapping.retain(|key, _| !is_marker(key));
        mapping.values_mut().for_each(forget);
    }
}
