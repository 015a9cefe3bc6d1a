//! The machines and the settings of the cluster as a whole.

mod alerts;
mod backups;
pub(super) mod dns;
pub(crate) mod drill;
mod host;
mod https;
mod log_drains;
mod machines;
pub(crate) mod outages;
mod pools;

use crate::Routes;

pub(super) fn routes() -> Routes {
    [
        alerts::routes(),
        backups::routes(),
        dns::routes(),
        host::routes(),
        https::routes(),
        log_drains::routes(),
        machines::routes(),
        outages::routes(),
        drill::routes(),
        pools::routes(),
    ]
    .concat()
}
