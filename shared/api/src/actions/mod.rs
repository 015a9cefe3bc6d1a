//! What an [`Action`] is for people, and as requests. The server offers it with these, and the dashboard takes it.

mod input;
mod requests;
mod words;

use pontoon_model::Action;

pub use input::with_input;
pub use requests::{needs_admin_of_project, requests};

use crate::endpoint::client::Request;
use crate::offer::{Offer, OfferedRequest};

impl From<Action> for Offer {
    fn from(action: Action) -> Self {
        let describe = |request: Request| OfferedRequest {
            method: request.method().to_owned(),
            path: request.target().to_owned(),
            body: request.body().map(|json| serde_json::from_slice(json).expect("it was made from JSON")),
        };
        Self {
            title: words::title(&action),
            effect: words::effect(&action),
            is_destructive: words::is_destructive(&action),
            command: action.command(),
            requests: requests(&action).into_iter().map(describe).collect(),
            input: input::input(&action),
            action,
        }
    }
}
