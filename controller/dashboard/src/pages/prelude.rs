//! What nearly every page uses.

pub(super) use axum::extract::Path;
pub(super) use axum::response::{IntoResponse as _, Response};
pub(super) use maud::{Markup, html};
pub(super) use pontoon_api::{Endpoint, call};
pub(super) use pontoon_model::AppName;
pub(super) use tokio::try_join;

pub(super) use crate::Routes;
pub(super) use crate::api::Api;
pub(super) use crate::failure::{Answer, Explained as _, Failure};
pub(super) use crate::pages::actions;
pub(super) use crate::routing::{get, post};
pub(super) use crate::submit::{Done, Submitted, done, watch};
pub(super) use crate::text::{self, advice, counted, joined, message, or_dash, time, time_or};
pub(super) use crate::ui::navigation::{Section, Tab};
pub(super) use crate::ui::page::Page;
pub(super) use crate::ui::{self, Field, Form, Icon, List, Rated as _, Tone, badge, card, fact, notices};
pub(super) use crate::visit::{self, may};
