//! People, their ways to sign in, and what they have done.

mod account;
mod activity;
mod people;
mod sign_in_rules;
mod tokens;
pub(crate) mod totp;

use crate::Routes;

pub(super) fn routes() -> Routes {
    [account::routes(), activity::routes(), people::routes(), sign_in_rules::routes(), tokens::routes()].concat()
}
