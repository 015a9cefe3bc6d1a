//! The form for an app's commands, port, health check and volumes. New apps and failed deploys have the same fields.

use std::collections::BTreeMap;

use pontoon_api::builds::settings::{AppSettings, ChangeSettings, DeployedCode};
use pontoon_model::{Setting, SettingKey, SettingOrigin, StoredSettings};

use crate::pages::prelude::*;

const VOLUMES: &str = "volumes";

type Used = BTreeMap<SettingKey, Setting>;

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/settings/stored", post(save))]
}

/// What the deploy has used that a change would repeat.
pub(super) fn used(settings: &AppSettings) -> &Used {
    settings.failed.as_ref().unwrap_or(&settings.live)
}

fn field_of(key: &SettingKey) -> String {
    if matches!(key, SettingKey::Volume(_)) { VOLUMES.to_owned() } else { key.to_string() }
}

pub(crate) fn fields(stored: &StoredSettings, used: &Used) -> Vec<Field> {
    let fixed = [
        (SettingKey::Start, "Start command", "It must listen on 0.0.0.0, at the port in `$PORT`."),
        (SettingKey::Build, "Build command", "It replaces the runtime's own build step."),
        (SettingKey::Release, "Release command", "It runs once before each release, for example to migrate."),
        (SettingKey::Port, "Port", "Only if the app ignores `$PORT`."),
        (SettingKey::Health, "Health check", "A path such as `/up`, or `tcp`."),
    ];
    let mut fields = Vec::from_iter(fixed.into_iter().map(|(key, label, about)| {
        let field = Field::text(&field_of(&key), label).maybe(stored.get(&key)).hint(match used.get(&key) {
            Some(Setting { value, origin: SettingOrigin::Manifest }) => {
                format!("`pontoon.toml` sets this to `{value}`, and wins over this field.")
            }
            Some(Setting { value, .. }) if stored.get(&key).is_some_and(|own| own != value) => {
                format!("Staged for the next deploy. The last one has used `{value}`.")
            }
            Some(Setting { value, origin: SettingOrigin::Stored }) if !stored.contains_key(&key) => {
                format!("Removed for the next deploy. The last one has used `{value}`.")
            }
            None if stored.contains_key(&key) && !used.is_empty() => format!("Staged for the next deploy. {about}"),
            Some(Setting { value, origin }) => format!("{about} Last used: `{value}` ({origin})."),
            None => about.to_owned(),
        });
        if matches!(key, SettingKey::Port | SettingKey::Health) { field } else { field.wide() }
    }));
    let (mut lines, mut hint) = (String::new(), "One in each line. Their files outlive deploys.".to_owned());
    for (key, path) in stored {
        if let SettingKey::Volume(name) = key {
            lines += &format!("{name} = {path}\n");
        }
    }
    for (key, setting) in used.iter().filter(|(_, setting)| setting.origin != SettingOrigin::Stored) {
        if let SettingKey::Volume(name) = key {
            hint += &format!(" It also has {name} at {setting}.");
        }
    }
    fields.push(Field::area(VOLUMES, "Volumes", 2).example("uploads = /app/uploads").value(lines).hint(hint));
    fields
}

pub(super) fn add_to(form: Form, settings: &AppSettings) -> Form {
    form.version(version_of(&settings.stored)).fields(fields(&settings.stored, used(settings)))
}

fn version_of(stored: &StoredSettings) -> u64 {
    let [a, b, c, d, ..] = pontoon_model::Digest::of_json(stored).0;
    u32::from_be_bytes([a, b, c, d]).into()
}

pub(crate) fn entered(form: &Submitted) -> Answer<StoredSettings> {
    let fixed = SettingKey::FIXED.into_iter().filter_map(|key| form.text(&field_of(&key)).map(|value| (key, value)));
    let volumes = form
        .lines::<String, String>(VOLUMES)?
        .into_iter()
        .map(|(name, path)| (SettingKey::Volume(name.trim_start_matches("volume.").into()), path));
    let settings: StoredSettings = fixed.chain(volumes).collect();
    for (key, value) in &settings {
        key.check(value).map_err(|why| Failure::of_field(&field_of(key), why))?;
    }
    Ok(settings)
}

pub(super) fn check_has_effect(used: &Used, key: &SettingKey) -> Answer<()> {
    if used.get(key).is_some_and(|setting| setting.origin == SettingOrigin::Manifest) {
        return Err(Failure::of_field(
            &field_of(key),
            format!("`pontoon.toml` sets {key}, and wins. Change it there."),
        ));
    }
    Ok(())
}

/// `None` if the form has none of the fields.
pub(super) async fn change(form: &Submitted, app: &AppName, deploy: DeployedCode) -> Answer<Option<ChangeSettings>> {
    let is_sent = |key: &SettingKey| form.pairs().any(|(name, _)| name == field_of(key));
    let set = entered(form)?;
    if set.is_empty() && !SettingKey::FIXED.iter().any(is_sent) {
        return Ok(None);
    }
    let now = form.send(call::show_settings(app)).await?;
    let shown = form.version(Endpoint::ChangeSettings)?.or(form.version(Endpoint::RetryBuild)?);
    if shown.is_some_and(|shown| shown != version_of(&now.stored)) {
        return Err(Failure::new(
            http::StatusCode::CONFLICT,
            "The settings have changed meanwhile. Nothing was saved.",
        ));
    }
    for (key, _) in set.iter().filter(|(key, value)| now.stored.get(key) != Some(value)) {
        check_has_effect(used(&now), key)?;
    }
    let known = std::collections::BTreeSet::from_iter(now.stored.into_keys().chain(SettingKey::FIXED));
    let unset = known.into_iter().filter(|key| is_sent(key) && !set.contains_key(key)).collect();
    Ok(Some(ChangeSettings { set, unset, deploy }))
}

pub(super) async fn draw(api: &Api, app: &pontoon_api::App) -> Answer<Markup> {
    let Some(settings) = api.send(call::show_settings(&app.name)).await.if_allowed()? else { return Ok(html! {}) };
    let card = card("Build and start");
    if settings.unavailable.is_some() {
        return Ok(card.show(notices(Tone::Neutral, &settings.unavailable)));
    }
    let later = ("nothing", "Use them with the next deploy");
    let retry = ("latest", "Retry the failed deploy");
    let choices = match (app.failed_build, app.live) {
        (Some(_), Some(_)) => vec![retry, ("live", "Deploy the old code, which still serves"), later],
        (Some(_), None) => vec![retry, later],
        (None, _) => vec![("latest", "Deploy the live code again"), later],
    };
    let form = Form::new(Endpoint::ChangeSettings, format!("/apps/{}/settings/stored", app.name), "Save the settings");
    let form = add_to(form, &settings).fields([Field::select("deploy", "After saving", choices).wide()]);
    Ok(card.about("For every deploy of this app. An empty field leaves the choice to the source.").show(form))
}

async fn save(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    visit::require(Endpoint::ChangeSettings)?;
    let change = change(&form, &app, form.choice("deploy")?).await?.unwrap_or_default();
    let removed = joined(change.unset.iter().filter(|key| matches!(key, SettingKey::Volume(_))));
    if !removed.is_empty() {
        let warning = format!("The app will run without {removed}. The files stay, and Data lists them as not in use.");
        form.confirm(notices(Tone::Warning, [warning]))?;
    }
    let changed = form.send(call::change_settings(&app, &change)).await?;
    match changed.build {
        Some(build) => done(format!("/apps/{app}/builds/{}", build.id.0), ""),
        None if changed.is_live => done(Tab::Settings.of(&app), "The live release has these settings already"),
        None => done(Tab::Settings.of(&app), "Saved the settings for the next deploy"),
    }
}
