//! The trash in the state. Each item has the deleted rows as a small state of its own, so the code that stores rows, and finds their
//! secrets and blobs, serves it too.

use std::sync::Arc;

use pontoon_model::wire::WireError;
use pontoon_model::{Deletion, DeletionId, wire};
use serde::{Deserialize, Serialize};

use super::State;

#[derive(Debug, Clone, PartialEq)]
pub struct Trashed {
    pub deletion: Deletion,
    /// No command is applied to it.
    pub(crate) rows: State,
}

/// A record of [`Trashed::rows`] in a snapshot. It follows its [`Deletion`].
#[wire(kind = 283, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashedRow {
    pub deletion: DeletionId,
    pub record: Vec<u8>,
}

impl State {
    /// Oldest first.
    pub fn trash(&self) -> impl DoubleEndedIterator<Item = &Deletion> {
        self.trash.values().map(|item| &item.deletion)
    }

    pub fn deletion(&self, id: DeletionId) -> Option<&Deletion> {
        self.trash.get(&id).map(|item| &item.deletion)
    }

    /// This state, and the rows of each item in its trash.
    pub(crate) fn with_trash(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.trash.values().map(|item| &item.rows))
    }

    pub(crate) fn change_trash(&mut self, mut change: impl FnMut(&mut Self)) {
        for id in Vec::from_iter(self.trash.keys().copied()) {
            self.change_trashed(id, &mut change);
        }
    }

    pub(crate) fn change_trashed(&mut self, id: DeletionId, change: impl FnOnce(&mut Self)) {
        if let Some(item) = self.trash.get_mut(&id) {
            change(&mut Arc::make_mut(item).rows);
        }
    }

    pub(super) fn trash_records(&self) -> impl Iterator<Item = Result<Vec<u8>, WireError>> {
        self.trash.values().flat_map(|item| {
            let deletion = item.deletion.id;
            let rows =
                item.rows.to_records().map(move |record| wire::encode(&TrashedRow { deletion, record: record? }));
            std::iter::once(wire::encode(&item.deletion)).chain(rows)
        })
    }
}
