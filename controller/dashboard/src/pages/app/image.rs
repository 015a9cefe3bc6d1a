//! The image of an app that runs a tag from a registry, and its updates.

use pontoon_api::builds::images::{AppImage, SetAutoUpdate};

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/image", post(set_auto_update)), ("/apps/{app}/image/update", post(update))]
}

pub(super) fn draw(image: &AppImage, restart_effect: &str) -> Markup {
    let app = &image.app;
    let update = Form::new(Endpoint::UpdateImage, format!("/apps/{app}/image/update"), "Update now");
    let effect = format!(
        "This pulls the newest image, takes a snapshot of the volumes, and deploys. If the new image never becomes \
         healthy, the app goes back to the previous image, and to the snapshot unless others use its data. \
         {restart_effect}"
    );
    let automatic = Form::new(Endpoint::SetAutoUpdate, format!("/apps/{app}/image"), "Save automatic updates")
        .fields([Field::switch("auto_update", "Update it in the maintenance window", image.auto_update)]);
    card("Image").action(update.dialog(effect)).show(html! {
        dl.facts {
            (fact("Tag", image.tag.as_str()))
            (fact("State", image.state_text()))
            (fact("Last check", time_or(image.checked_at, "none")))
        }
        (notices(Tone::Warning, &image.error))
        (automatic)
    })
}

/// For apps that have a newer image.
pub(crate) fn offers<'a>(apps: impl Iterator<Item = &'a AppName>) -> Markup {
    let apps: Vec<_> = apps.collect();
    html! {
        @if !apps.is_empty() {
            (card("Newer images").show(html! {
                div.actions { @for app in apps { (ui::offer(Endpoint::ListImages, Tab::Deploy.of(app), &format!("Update {app}"))) } }
            }))
        }
    }
}

async fn update(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    crate::pages::operations::follow(form.send(call::update_image(&app)).await?.operation)
}

async fn set_auto_update(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    form.send(call::set_auto_update(&app, &SetAutoUpdate { auto_update: form.is_on("auto_update") })).await?;
    done(Tab::Deploy.of(&app), "Saved the automatic updates")
}
