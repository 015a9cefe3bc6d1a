//! Variables: any number of changes are collected in one form, reviewed, and applied together. Projects use the same editor.

use std::collections::BTreeMap;

use pontoon_api::ChangeEnv;
use pontoon_api::apps::staged::StagedEnv;
use pontoon_kit::dotenv;

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/variables", get(show).post(change))]
}

type Variables = BTreeMap<String, String>;

async fn show(api: Api, Path(app): Path<AppName>) -> Answer<Markup> {
    let (variables, staged, row) = try_join!(
        api.send(call::show_env(&app)),
        api.send(call::show_staged_env(&app)),
        api.send(call::show_app(&app))
    )?;
    let staged_card = super::staged::draw(&api, &app, &staged).await?;
    let first_deploy = if row.live.is_none() {
        super::progress::latest(&api, &app).await
    } else {
        html! {}
    };
    let form = editor(Form::new(Endpoint::ChangeEnv, Tab::Variables.of(&app), "Apply the changes"));
    let form = form.fields([Field::switch("stage", "Do not restart now; use them with the next deploy", false)]);
    Ok(Page::of_app(&app, Tab::Variables).show(html! {
        (first_deploy)
        (staged_card)
        div.columns {
            (card("Variables").show(list(&variables, &staged)))
            (card("Change variables").about("Nothing changes until you have reviewed it.").show(form))
        }
    }))
}

pub(crate) fn list(variables: &Variables, staged: &StagedEnv) -> Markup {
    List::new("variables", variables, |(name, _)| name.to_string()).or(Icon::Key, "There are no variables yet.").table(
        &["Name", "Value", ""],
        |(name, value)| {
            html! {
                th scope="row" {
                    code { (name) } @if staged.0.contains_key(*name) { " " (badge(Tone::Warning, "staged")) }
                }
                td { (folded(name, value)) }
                td {
                    div.actions.scripted {
                        button type="button" data-stage="env" value=(dotenv::line(name, value)) { "Edit" span.hidden { " " (name) } }
                        button.danger type="button" data-stage="remove" value=(name) { "Remove" span.hidden { " " (name) } }
                    }
                }
            }
        },
    )
}

/// Somebody may be looking over the shoulder.
pub(super) fn folded(name: &str, value: &str) -> Markup {
    html! { details { summary { "Show" span.hidden { " " (name) } } pre { (value) } } }
}

pub(crate) fn field(label: &str, rows: usize) -> Field {
    Field::area("env", label, rows).example("NAME=value").hint("One in each line, or paste a `.env` file.")
}

pub(crate) fn editor(form: Form) -> Form {
    form.reviewed()
        .fields([field("Add or change", 8), Field::text("remove", "Remove").hint("Names, separated by spaces.").wide()])
}

/// What was pasted for an app, and a note if `PORT` was left out, which many `.env` files have.
pub(super) fn of_app(form: &Submitted) -> Answer<(Variables, Option<&'static str>)> {
    let mut set = form.variables("env")?;
    let note = set.remove("PORT").map(|_| "PORT is skipped: Pontoon sets it for each servo.");
    Ok((set, note))
}

/// The changes of an [`editor`], once its sender has reviewed them with the `staged` ones that go live too.
pub(crate) fn reviewed(
    form: &Submitted,
    set: Variables,
    (now, staged): (&Variables, &StagedEnv),
    effect: &str,
) -> Answer<(Variables, Vec<String>)> {
    let unset: Vec<String> = form.words("remove")?;
    // The request must not depend on the present values, or a retry would be another one.
    if form.is_confirmed() {
        return Ok((set, unset));
    }
    if let Some(name) = unset.iter().find(|name| !now.contains_key(*name) || set.contains_key(*name)) {
        let why = if set.contains_key(name) { "is also set above" } else { "does not exist" };
        return Err(Failure::of_field("remove", format!("The variable {name} {why}.")));
    }
    let earlier = staged.0.iter().map(|(name, value)| (name, value.staged.as_ref()));
    let typed = set.iter().map(|(name, value)| (name, Some(value))).chain(unset.iter().map(|name| (name, None)));
    let before = |name: &String| staged.0.get(name).map_or(now.get(name), |value| value.live.as_ref());
    let is_typed = |name: &String| set.contains_key(name) || unset.contains(name);
    let mut changes = BTreeMap::from_iter(earlier.chain(typed));
    changes.retain(|name, new| before(name) != *new);
    let rows = html! {
        @for (name, new) in changes {
            @let change = if new.is_none() { "removed" } else if before(name).is_some() { "changed" } else { "added" };
            tr {
                th scope="row" { code { (name) } }
                td {
                    (badge(Tone::Neutral, change))
                    @if !is_typed(name) { " " (badge(Tone::Warning, "staged earlier")) }
                }
                td { @if let Some(old) = before(name) { (folded(name, old)) } }
                td { @if let Some(new) = new { @if is_typed(name) { pre { (new) } } @else { (folded(name, new)) } } }
            }
        }
    };
    if rows.0.is_empty() {
        return Err(Failure::of_field("env", "This would change nothing. Enter a variable with a new value."));
    }
    let literal = dotenv::with_references(form.raw("env"))
        .into_iter()
        .map(|name| format!("`${{…}}` in {name} is stored as it is, and not replaced."));
    Err(Submitted::review(
        html! { (ui::table("changes", &["Name", "Change", "Before", "After"], rows)) (notices(Tone::Warning, literal)) p { (effect) } },
    ))
}

async fn change(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let (now, row) = try_join!(form.send(call::show_env(&app)), form.send(call::show_app(&app)))?;
    let stage = form.is_on("stage");
    let effect = match stage || row.live.is_none() {
        true => "They take effect with the next deploy.".to_owned(),
        false => super::restart_effect(&form.api, &app).await?,
    };
    let staged = if stage { StagedEnv::default() } else { form.send(call::show_staged_env(&app)).await? };
    let (set, note) = of_app(&form)?;
    if set.is_empty() && form.text("remove").is_none() {
        return Err(Failure::of_field("env", "This would change nothing. Enter a variable with a new value."));
    }
    let (set, unset) = reviewed(&form, set, (&now, &staged), &format!("{} {effect}", note.unwrap_or_default()))?;
    let changed = form.send(call::change_env(&app, &ChangeEnv { set, unset, stage })).await.about("env")?;
    watch(changed, &app, Tab::Variables.of(&app), "Saved the variables for the next deploy")
}
