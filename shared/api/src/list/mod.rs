//! Paging and filtering, the same for every list that can grow.
//!
//! A cursor is the key of the last item of a page. So items that are added or removed between two requests do not make
//! others repeat or go missing, and any controller can continue a list.

mod filter;
mod keys;

use std::fmt::Display;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use filter::Filter;

/// Response header with the cursor of the next page. The last page has none.
pub const NEXT_HEADER: &str = "pontoon-next";
/// Items per page: about a megabyte of JSON.
const MAX_LIMIT: u32 = 1_000;

/// Which items of a list to send; by default all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListQuery {
    /// At most this many items, from 1 to 1,000. If more follow, the response has the header `Pontoon-Next`.
    pub limit: Option<u32>,
    /// Continue after this cursor: the header `Pontoon-Next` of the previous page.
    pub after: Option<String>,
    /// Conditions that items must all meet, separated by commas: `FIELD=VALUE`, or `FIELD~TEXT` for a part of the value in
    /// any case. `FIELD.KEY` looks into an object, and a list matches if an element does. Example:
    /// `state=failed,labels.team~blue`.
    pub filter: Option<String>,
}

impl ListQuery {
    /// The first page.
    pub fn first(limit: u32) -> Self {
        Self { limit: Some(limit), ..Self::default() }
    }
}

/// An item of a list that has pages.
pub trait Listed: Serialize + JsonSchema {
    /// Unique within the list. Its text is the cursor, which must be ASCII to fit into a header.
    type Key: Ord + Display + FromStr + Send;
    /// Whether pages begin with the highest key.
    const NEWEST_FIRST: bool = false;

    fn key(&self) -> Self::Key;
}

/// A [`ListQuery`] that is valid for a list of `T`.
pub struct Selection<T: Listed> {
    limit: Option<usize>,
    after: Option<T::Key>,
    filter: Option<Filter>,
}

/// The items that a [`Selection`] has chosen.
#[derive(Debug)]
pub struct Page<T> {
    pub items: Vec<T>,
    /// The cursor of the next page, if there is one.
    pub next: Option<String>,
}

impl<T: Listed> Selection<T> {
    /// The error says what is allowed instead.
    pub fn new(ListQuery { limit, after, filter }: ListQuery) -> Result<Self, String> {
        if let Some(limit) = limit.filter(|limit| !(1..=MAX_LIMIT).contains(limit)) {
            return Err(format!(
                "limit must be from 1 to {MAX_LIMIT}, not {limit}; leave it out to get the whole list"
            ));
        }
        let cursor = |text: String| {
            text.parse().map_err(|_| {
                format!("after={text:?} is not a cursor of this list; use the Pontoon-Next header of the previous page")
            })
        };
        Ok(Self {
            limit: limit.map(|limit| limit as usize),
            after: after.map(cursor).transpose()?,
            filter: filter.map(|text| Filter::parse(&text, &crate::schema::inline_schema::<T>())).transpose()?,
        })
    }

    /// Without `limit` and `after`, the items keep their order.
    pub fn apply(&self, all: impl IntoIterator<Item = T>) -> Page<T> {
        let order = |one: &T::Key, other: &T::Key| if T::NEWEST_FIRST { other.cmp(one) } else { one.cmp(other) };
        let mut items: Vec<T> = all
            .into_iter()
            .filter(|item| self.after.as_ref().is_none_or(|after| order(&item.key(), after).is_gt()))
            .filter(|item| self.filter.as_ref().is_none_or(|filter| filter.matches(&serde_json::json!(item))))
            .collect();
        if self.limit.is_some() || self.after.is_some() {
            items.sort_by(|one, other| order(&one.key(), &other.key()));
        }
        let Some(limit) = self.limit.filter(|limit| items.len() > *limit) else { return Page { items, next: None } };
        items.truncate(limit);
        Page { next: items.last().map(|last| last.key().to_string()), items }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::apps::App;
    use crate::builds::Build;

    fn build(id: u64) -> Build {
        let state = if id.is_multiple_of(2) { "failed" } else { "succeeded" };
        let row = json!({"id": id, "app": "shop", "state": state, "language": "python", "last_lines": []});
        serde_json::from_value(row).unwrap()
    }

    fn query(parameters: Value) -> ListQuery {
        serde_json::from_value(parameters).unwrap()
    }

    fn page(ids: &[u64], parameters: Value) -> (Vec<u64>, Option<String>) {
        let page = Selection::new(query(parameters)).unwrap().apply(ids.iter().copied().map(build));
        (page.items.iter().map(|build| build.id.0).collect(), page.next)
    }

    fn refusal(parameters: Value) -> String {
        Selection::<Build>::new(query(parameters)).err().expect("it is refused")
    }

    #[test]
    fn without_parameters_the_list_is_unchanged() {
        assert_eq!(page(&[9, 11, 10], json!({})), (vec![9, 11, 10], None));
    }

    #[test]
    fn a_page_continues_after_its_cursor_even_if_the_list_has_changed() {
        assert_eq!(page(&[8, 9, 10, 11], json!({"limit": 2})), (vec![11, 10], Some("b10".into())));
        assert_eq!(page(&[8, 9, 11, 12], json!({"limit": 2, "after": "b10"})), (vec![9, 8], None));
        assert_eq!(page(&[8, 9], json!({"after": "b8"})), (vec![], None));
    }

    #[test]
    fn the_limit_counts_items_that_match() {
        let wanted = json!({"limit": 2, "filter": "state=failed"});
        assert_eq!(page(&[1, 2, 3, 4, 5, 6], wanted), (vec![6, 4], Some("b4".into())));
    }

    #[test]
    fn a_filter_looks_into_objects_and_lists() {
        let app = |name: &str, labels: Value, live: Option<u32>| -> App {
            let row = json!({"name": name, "created_at": 0, "domains": [format!("{name}.localhost")], "urls": [],
                "scale": {}, "labels": labels, "live": live, "ready": 0, "waiting": []});
            serde_json::from_value(row).unwrap()
        };
        let apps = [app("blog", json!({"team.name": "Blue"}), Some(3)), app("shop", json!({}), None)];
        for (filter, expected) in [
            ("name=shop", "shop"),
            ("name=sho", ""),
            ("name~O", "blog shop"),
            ("name~o,live=3", "blog"),
            ("live=null", "shop"),
            ("labels.team.name=Blue", "blog"),
            ("labels.team.name~l", "blog"),
            ("domains=shop.localhost", "shop"),
        ] {
            let found = Selection::new(query(json!({"filter": filter}))).unwrap().apply(apps.clone()).items;
            assert_eq!(found.iter().map(|app| app.name.as_str()).collect::<Vec<_>>().join(" "), expected, "{filter}");
        }
    }

    #[test]
    fn a_bad_value_is_refused_with_what_is_allowed() {
        for (parameters, part) in [
            (json!({"limit": 0}), "from 1 to 1000"),
            (json!({"limit": 1001}), "from 1 to 1000"),
            (json!({"after": "shop"}), "Pontoon-Next"),
            (json!({"filter": "failed"}), "FIELD=VALUE"),
            (json!({"filter": ""}), "FIELD=VALUE"),
            (json!({"filter": "colour=red"}), "app, architecture, can_retry"),
            (json!({"filter": "app.name=shop"}), "app is not an object"),
            (json!({"filter": "id=b7"}), "id is a number"),
            (json!({"filter": "state=broken"}), "one of queued, running, succeeded, failed"),
            (json!({"filter": (["app=shop"; 17].join(","))}), "at most 16"),
        ] {
            let message = refusal(parameters.clone());
            assert!(message.contains(part), "{parameters}: {message}");
        }
    }
}
