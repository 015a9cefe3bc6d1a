//! Copies of a database.

use pontoon_api::data::services::{CreateService, ForkedData};

use super::action;
use crate::pages::operations;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/data/fork", post(fork))]
}

pub(super) fn form(app: &AppName) -> Markup {
    let name = Field::text("name", "Name of the copy").required();
    let form = action(Endpoint::CreateService, app, "fork", "Fork").subject(app).fields([name]);
    html! { @if may(Endpoint::DestroyApp) { (form.dialog("A new database gets the same data, and a password of its own. This one is not stopped.")) } }
}

async fn fork(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    create(&form, ForkedData { from: app, snapshot: None, until: None }).await
}

pub(super) async fn create(form: &Submitted, data: ForkedData) -> Answer<Done> {
    let copy = CreateService {
        like: Some(data.from.clone()),
        data: Some(data),
        remove_if_failed: true,
        ..CreateService::named(form.get("name")?)
    };
    operations::follow(form.send(call::create_service(&copy)).await.about("name")?.operation)
}
