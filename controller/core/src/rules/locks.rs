//! A locked app and its volumes stay.

use super::Change;
use crate::outcome::Rejected;
use crate::state::difference::rows;

pub(super) fn check(Change { before, after, apps }: &Change<'_>) -> Result<(), Rejected> {
    let removed = apps.iter().copied().filter(|app| after.app(app).is_none());
    let with_fewer_volumes = rows(&before.volumes, &after.volumes).filter(|row| {
        let is_kept = |volume| after.volumes_of(&row.app).is_some_and(|now| now.volumes.contains_key(volume));
        !row.volumes.keys().all(is_kept)
    });
    removed.chain(with_fewer_volumes.map(|row| &row.app)).try_for_each(|name| before.check_unprotected(name))
}
