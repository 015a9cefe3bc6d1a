//! People: their accounts, roles and sessions, and how they sign in (decision 0046).

mod email;
mod roles;
mod settings;
mod user;
mod visitors;

pub use email::Email;
pub use roles::{Role, Roles};
pub use settings::{DashboardAddress, IdentityProvider, ProviderKind, SignInSettings};
pub use user::{Method, OneTimeSecret, Pending, Session, Totp, User};
pub use visitors::{DashboardEntry, Ticket, Visitor};
