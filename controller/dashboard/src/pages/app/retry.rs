//! Mends a failed deploy on its own page.

use pontoon_api::builds::settings::DeployedCode;
use pontoon_api::query::RetryQuery;
use pontoon_api::{Build, ChangeEnv};

use super::{stored_settings, variables};
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/builds/{build}/retry", post(retry))]
}

pub(super) async fn draw(api: &Api, build: Option<&Build>) -> Answer<Markup> {
    let Some(Build { app, id, .. }) = build.filter(|build| build.can_retry && may(Endpoint::RetryBuild)) else {
        return Ok(html! {});
    };
    let mut form = Form::new(Endpoint::RetryBuild, format!("/apps/{app}/builds/{}/retry", id.0), "Save and retry");
    if may(Endpoint::ChangeSettings) {
        let settings = api.send(call::show_settings(app)).await?;
        let remove = Field::text("remove", "Remove variables").hint("Names, separated by spaces.").wide();
        form = form.fields([variables::field("Add or change variables", 3), remove]);
        if settings.unavailable.is_none() {
            form = stored_settings::add_to(form, &settings);
        }
    }
    let form = form.fields([Field::switch("force", "Deploy it even if it is worse than the live release", false)]);
    Ok(card("Retry").about("Builds and deploys the same source again. Changes are saved for the app.").show(form))
}

async fn retry(form: Submitted, Path((app, id)): Path<(AppName, String)>) -> Answer<Done> {
    visit::require(Endpoint::RetryBuild)?;
    let id = id.parse().map_err(Failure::invalid)?;
    if !form.send(call::show_build(&app, id)).await?.can_retry {
        return Err(Failure::invalid("This is no longer the latest failed deploy. Nothing was changed; see Releases."));
    }
    let (set, note) = variables::of_app(&form)?;
    let settings = stored_settings::change(&form, &app, DeployedCode::Nothing).await?;
    let mut saved = "Nothing was changed.";
    let unset: Vec<String> = form.words("remove")?;
    if !set.is_empty() || !unset.is_empty() {
        form.send(call::change_env(&app, &ChangeEnv { set, unset, stage: true })).await.about("env")?;
        saved = "The variables are saved for the next deploy.";
    }
    if let Some(settings) = settings {
        form.send(call::change_settings(&app, &settings)).await.leaving(saved)?;
        saved = "Your changes are saved for the next deploy.";
    }
    let build =
        form.send(call::retry_build(&app, id, &RetryQuery { force: form.is_on("force") })).await.leaving(saved)?;
    done(format!("/apps/{app}/builds/{}", build.id.0), note.unwrap_or_default())
}
