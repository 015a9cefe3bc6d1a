//! Deploys a folder, an archive, an image, or the build of another app. New apps take the same steps.

use axum::extract::Request;
use axum::response::Redirect;
use pontoon_api::apps::side_release::{PromoteFrom, SetSideRelease};
use pontoon_api::builds::proposal::Proposal;
use pontoon_api::query::{AppQuery, UploadQuery};
use pontoon_api::{Source, StartBuild};
use pontoon_model::Project;

use super::git;
use super::setup::{self, Setup};
use crate::pages::prelude::*;
use crate::upload::{self, Archive};
use crate::visit::Subject;

pub(super) fn routes() -> Routes {
    vec![
        ("/apps/{app}/deploy", get(show).post(of_upload)),
        ("/apps/{app}/deploy/image", post(of_image)),
        ("/apps/{app}/deploy/promote", post(of_other_app)),
    ]
}

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Response> {
    // The forms for a project's repository lead here, too.
    if visit::subject() == Subject::Data && api.send(call::show_git(&app)).await?.compose {
        return Ok(Redirect::to(&format!("/projects/{app}")).into_response());
    }
    page(&api, app).await.map(Markup::into_response)
}

async fn page(api: &Api, app: AppName) -> Answer<Markup> {
    let (row, images) = try_join!(api.send(call::show_app(&app)), api.send(call::list_images(&AppQuery::of(&app))))?;
    let effect = if images.is_empty() { String::new() } else { super::restart_effect(api, &app).await? };
    let image_card = html! { @for image in &images { (super::image::draw(image, &effect)) } };
    if let Some(project) = row.project.as_ref().filter(|_| row.labels.get(Project::LABEL).is_some()) {
        let open = ui::offer(Endpoint::ShowProject, format!("/projects/{project}"), "Open the project");
        let about = format!("It is a service of {project}, and is deployed with that.");
        let source = card("Source").about(&about).action(open);
        return Ok(Page::of_app(&app, Tab::Deploy).show(html! { (image_card) (source.show("")) }));
    }
    let status = api.send(call::show_git(&app)).await?;
    let (data, staged) = try_join!(api.send(call::show_data(&app)), super::staged::notice(api, &app))?;
    // Only one release at a time can use volumes.
    let has_volumes = data.volumes.iter().any(|volume| volume.in_use);
    let preview = row.live.filter(|_| !has_volumes);
    let preview = preview.map(|_| Field::switch("preview", "As a preview, beside the live release", false));
    let upload = Form::new(Endpoint::StartBuild, Tab::Deploy.of(&app), "Deploy the files")
        .fields(upload_fields())
        .fields(preview)
        .more(row.newest.is_none().then(setup::no_database));
    let image = Form::new(Endpoint::StartBuild, format!("/apps/{app}/deploy/image"), "Deploy the image")
        .fields([image_field()])
        .more([manifest_field()]);
    let other = Form::new(Endpoint::PromoteFrom, format!("/apps/{app}/deploy/promote"), "Deploy its build");
    let other = other.fields([Field::text("from", "Other app").example("shop-staging").required().wide()]);
    Ok(Page::of_app(&app, Tab::Deploy).busy(git::is_busy(&status)).show(html! {
        (staged)
        (image_card)
        (git::cards(&app, &status))
        (card("From your computer").show(upload))
        div.columns { (card("From an image").show(image)) (card("From another app").about("Its live build, with this app's variables.").show(other)) }
    }))
}

pub(crate) fn upload_fields() -> [Field; 2] {
    [
        Field::folder("files", "Folder").hint("What its ignore files name is left out."),
        Field::file("archive", "Or an archive").hint("zip, tar, tar.gz or tar.zst"),
    ]
}

pub(crate) fn image_field() -> Field {
    Field::text("image", "Image").example("nginx:1.27").required().wide()
}

pub(crate) fn manifest_field() -> Field {
    Field::area("toml", "pontoon.toml", 5)
        .hint("For volumes, health checks and other settings. Each deploy of an image needs it anew.")
}

pub(crate) async fn uploaded(form: &mut Submitted, request: Request) -> Answer<Archive> {
    upload::source(form, request)
        .await?
        .ok_or_else(|| Failure::of_field("files", "Choose a folder that has files, or an archive."))
}

pub(crate) fn image(form: &Submitted) -> Answer<Archive> {
    let image: String = form.get("image")?;
    if image.starts_with('-')
        || !image.chars().all(|sign| sign.is_ascii_alphanumeric() || "._-/:@".contains(sign))
        || image.contains("//")
    {
        return Err(Failure::of_field("image", "Enter the name of an image, as in nginx:1.27."));
    }
    let settings = format!("{}\n[build]\nruntime = \"dockerfile\"\n", form.raw("toml"));
    Archive::of(&[("Dockerfile", &format!("FROM {image}\n")), ("pontoon.toml", &settings)])
}

pub(crate) async fn store(form: &Submitted, app: &AppName, archive: &Archive, plan: bool) -> Answer<Source> {
    let query = UploadQuery { plan, ..UploadQuery::default() };
    Ok(archive.annotate(form.api.upload(call::upload_source(app, &query), archive.body()?).await?))
}

pub(crate) async fn build(form: &Submitted, app: &AppName, source: &Source) -> Answer<Done> {
    let body =
        StartBuild { beside: form.is_on("preview").then(SetSideRelease::default), ..StartBuild::of(source.digest) };
    done(format!("/apps/{app}/builds/{}", form.send(call::start_build(app, &body)).await?.id.0), "")
}

async fn deploy(form: &Submitted, app: &AppName, archive: &Archive) -> Answer<Done> {
    let may_set_up = visit::require(Endpoint::ChangeEnv).is_ok();
    let source = store(form, app, archive, may_set_up).await?;
    let lacks_something =
        source.proposal.as_ref().is_some_and(Proposal::has_steps) || !source.missing_variables.is_empty();
    if !lacks_something && source.notes.is_empty() {
        return build(form, app, &source).await;
    }
    let setup = Setup::agreed(form, app, &source).await?;
    if !lacks_something {
        return build(form, app, &source).await;
    }
    setup.send(form).await?;
    build(form, app, &source).await.leaving("The app keeps what it has just got, for the next deploy.")
}

async fn of_upload(mut form: Submitted, Path(app): Path<AppName>, request: Request) -> Answer<Done> {
    // Nothing is written to the disk for somebody who may not deploy.
    visit::require(Endpoint::StartBuild)?;
    let archive = uploaded(&mut form, request).await?;
    deploy(&form, &app, &archive).await
}

async fn of_image(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let archive = image(&form)?;
    let stored =
        form.send(call::show_settings(&app)).await.if_allowed()?.map(|settings| settings.stored).unwrap_or_default();
    let is_stored = |name: &String| stored.contains_key(&pontoon_model::SettingKey::Volume(name.clone()));
    if form.text("toml").is_none()
        && form
            .send(call::show_data(&app))
            .await?
            .volumes
            .iter()
            .any(|volume| volume.in_use && !is_stored(&volume.name))
    {
        form.confirm(notices(
            Tone::Warning,
            ["The app has volumes. Without its `pontoon.toml` under More options, it may start without them."],
        ))?;
    }
    deploy(&form, &app, &archive).await
}

async fn of_other_app(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let changed = form
        .send(call::promote_from(
            &app,
            &PromoteFrom { from: form.get("from")?, release: None, version: None, force: false },
        ))
        .await?;
    watch(changed, &app, Tab::Releases.of(&app), "")
}
