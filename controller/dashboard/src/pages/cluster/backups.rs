//! The cluster's scheduled backups.

use pontoon_api::data::backups::{Backups, SetBackups, TakeOver};
use pontoon_model::{MemoryBytes, Readiness, RescuePart, TargetHistory};

use crate::pages::prelude::*;
use crate::typed::required;

pub(super) fn routes() -> Routes {
    vec![
        ("/backups", get(show).post(save)),
        ("/backups/stored", get(stored).post(make)),
        ("/backups/kit", post(kit)),
        ("/backups/kit/saved", post(confirm_kit)),
        ("/backups/off", post(end)),
        ("/backups/check", post(check)),
        ("/backups/take-over", post(take_over)),
    ]
}

async fn show(api: Api) -> Answer<Markup> {
    let backups = api.send(call::show_backups()).await?;
    let backups = backups.as_ref();
    let url = Field::text("url", "Destination")
        .example("s3://bucket/pontoon")
        .hint("A bucket, sftp://USER@HOST/FOLDER, or a folder that every controller has.");
    let form = Form::new(Endpoint::SetBackups, "/backups", "Check and save").fields([
        url.maybe(backups.map(|now| &now.url)).main(),
        Field::text("endpoint", "S3 endpoint").hint("Empty: AWS.").maybe(backups.and_then(|now| now.endpoint.as_ref())),
        Field::text("region", "Region").maybe(backups.and_then(|now| now.region.as_ref())),
        Field::text("access_key", "Access key").maybe(backups.and_then(|now| now.access_key.as_ref())),
        Field::secret("secret_key", "Secret key").hint("Enter it each time you save."),
        Field::area("private_key", "Private key for SFTP", 3)
            .hint("Without a passphrase. Enter it each time you save."),
        Field::text("interval", "Interval")
            .value(text::seconds(backups.map_or(86_400, |now| now.every_s)))
            .hint("From 15m to 31d.")
            .required(),
        Field::switch("bundles", "Include the built apps", backups.is_none_or(|now| now.bundles)),
    ]);
    let page = Page::of(Section::Backups)
        .about("Encrypted copies of the cluster's state. Snapshots of databases and volumes go to the same place.");
    let is_copying = |now: &Backups| now.rescue.iter().any(|part| part.state.is_under_way());
    let is_busy = |now: &Backups| is_running(now) || now.check_asked > now.checked_at || is_copying(now);
    Ok(page.busy(backups.is_some_and(is_busy)).show(html! {
        @if let Some(backups) = backups {
            (rescue_card(backups)) (state(backups)) (kit_card(backups))
        } @else {
            (notices(Tone::Warning, ["Backups are off, so nothing could be rescued."]))
        }
        (card("Settings").show(form))
    }))
}

fn is_running(backups: &Backups) -> bool {
    let ended = backups.last.as_ref().map(|last| last.at.0).max(backups.failed_at);
    ended.is_none() || backups.asked > ended
}

fn rescue_card(backups: &Backups) -> Markup {
    let mut parts = Vec::from_iter(&backups.rescue);
    parts.sort_by_key(|part| (!part.state.is_problem(), part.state == Readiness::Stored));
    let list = List::new("parts of a rescue", parts, |part| part.title());
    let list = list.table(&["Part", "State", "Data as of", "Details"], |part| {
        html! {
            th scope="row" { (part.title()) }
            td { (badge(tone_of(part), part.state.to_string())) }
            td { (time_or(part.data_at.map(|at| at.0), "–")) }
            td.prose { (message(&part.explanation())) }
        }
    });
    card("Rescue").about(&format!("If all machines were lost now, a rescue {}.", backups.rescue_summary())).show(list)
}

fn tone_of(part: &RescuePart) -> Tone {
    match part.state {
        Readiness::Stored => Tone::Good,
        Readiness::Pending | Readiness::Copying => Tone::Busy,
        Readiness::Missing => Tone::Bad,
        Readiness::Excluded => Tone::Neutral,
    }
}

fn in_words(history: &TargetHistory) -> String {
    history.describe(|at| format!("{} UTC", text::utc(at.0)))
}

fn effect_of_turning_off(backups: &Backups) -> String {
    let effect = "No more are made, so nothing new can be rescued. The stored ones stay, and open only with the \
                  passphrase that you have kept.";
    match Vec::from_iter(backups.only_here.iter().map(in_words)).join("; ") {
        lost if lost.is_empty() => effect.to_owned(),
        lost => format!("{effect} The cluster can no longer restore {lost}."),
    }
}

fn state(backups: &Backups) -> Markup {
    let actions = html! {
        (Form::new(Endpoint::MakeBackup, "/backups/stored", "Back up now"))
        (Form::new(Endpoint::CheckBackups, "/backups/check", "Check the target"))
        a.button href="/backups/stored" { "All backups" }
        @if backups.protects_predecessor {
            (Form::new(Endpoint::TakeOverBackups, "/backups/take-over", "Take over").subject("backups").ask("Only if the cluster that this one was restored from is gone for good. Its old snapshots and WAL are then deleted as they expire."))
        }
        (Form::new(Endpoint::EndBackups, "/backups/off", "Turn off").subject("backups").ask(effect_of_turning_off(backups)))
    };
    let state = match &backups.error {
        _ if is_running(backups) => badge(Tone::Busy, "running"),
        Some(_) => badge(Tone::Bad, "failed"),
        None => badge(Tone::Good, "stored"),
    };
    card("Last backup").action(actions).show(html! {
        dl.facts {
            (fact("State", state))
            (fact("Last success", time_or(backups.last.as_ref().map(|last| last.at.0), "never")))
            (fact("Size", or_dash(backups.last.as_ref().map(|last| MemoryBytes(last.size)))))
            (fact("Destination", &backups.url))
            (fact("Last check of the files", time_or(backups.checked_at, "not yet")))
        }
        @let errors = backups.error.iter().chain(&backups.latest_error).chain(&backups.findings);
        (notices(Tone::Bad, std::collections::BTreeSet::from_iter(errors)))
    })
}

fn kit_card(backups: &Backups) -> Markup {
    let actions = html! {
        (Form::new(Endpoint::ShowRecoveryKit, "/backups/kit", "Show the kit"))
        @if backups.kit_saved_at.is_none() {
            (Form::new(Endpoint::ConfirmRecoveryKit, "/backups/kit/saved", "I have saved it"))
        }
    };
    card("Recovery kit").action(actions).show(html! {
        p { "If all machines are lost, a rescue needs this one file." }
        dl.facts { (fact("Saved", time_or(backups.kit_saved_at, "not confirmed"))) }
    })
}

/// A page of its own and without updates, since it asks the bucket.
async fn stored(api: Api) -> Answer<Markup> {
    let all = api.send(call::list_stored_backups()).await?;
    let list =
        List::new("backups", all.iter().rev(), |one| one.name.clone()).or(Icon::Archive, "No backup is stored yet.");
    let list = list.table(
        &["Name", "Made", "Size"],
        |one| html! { th scope="row" { (one.name) } td { (time(one.at.0)) } td { (MemoryBytes(one.size)) } },
    );
    Ok(Page::new(Section::Backups, "Stored")
        .about("`pontoon backup restore` makes a new cluster from one.")
        .without_updates()
        .show(html! { div.card { (list) } }))
}

async fn save(form: Submitted) -> Answer<Markup> {
    let body = SetBackups {
        url: form.get("url")?,
        endpoint: form.text("endpoint"),
        region: form.text("region"),
        access_key: form.text("access_key"),
        secret_key: form.text("private_key").or(form.text("secret_key")),
        host_key: None,
        session_token: None,
        every_s: required("interval", form.seconds("interval")?)?,
        bundles: Some(form.is_on("bundles")),
    };
    if body.url.starts_with("s3://")
        && let Some(missing) = ["access_key", "secret_key"].into_iter().find(|key| form.text(key).is_none())
    {
        return Err(Failure::of_field(
            missing,
            "A bucket needs both keys. Enter this one, also if it has not changed.",
        ));
    }
    if let Some(now) = form.send(call::show_backups()).await?
        && let left @ [_, ..] = now.left_behind_by(&body)
    {
        form.confirm(html! {
            (notices(Tone::Warning, [format!("These stay in {}, and can only be restored while that is the target:", now.url)]))
            ul { @for history in left { li { (in_words(history)) } } }
            p { "The current data is copied to the new target at once." }
        })?;
    }
    let set = form.send(call::set_backups(&body)).await?;
    let versioned = if set.versioned {
        " The bucket keeps deleted files, so give it a lifecycle rule for noncurrent versions."
    } else {
        ""
    };
    show_kit(&form, &format!(" Your data is being copied now; Backups shows when all of it is there.{versioned}")).await
}

async fn kit(form: Submitted) -> Answer<Markup> {
    show_kit(&form, "").await
}

async fn show_kit(form: &Submitted, remark: &str) -> Answer<Markup> {
    let kit = form.send(call::show_recovery_kit()).await?;
    let about = format!("Keep it outside the cluster: it has the passphrase, without which no backup opens.{remark}");
    Ok(Page::of(Section::Backups).secret("Save this recovery kit", &about, &kit.text))
}

async fn confirm_kit(form: Submitted) -> Answer<Done> {
    form.send(call::confirm_recovery_kit()).await?;
    done("/backups", "The recovery kit is confirmed as saved")
}

async fn make(form: Submitted) -> Answer<Done> {
    form.send(call::make_backup()).await?;
    done("/backups", "The backup is starting")
}

async fn end(form: Submitted) -> Answer<Done> {
    form.send(call::end_backups()).await?;
    done("/backups", "Backups are off")
}

async fn check(form: Submitted) -> Answer<Done> {
    form.send(call::check_backups()).await?;
    done("/backups", "The check is starting")
}

async fn take_over(form: Submitted) -> Answer<Done> {
    form.send(call::take_over_backups(&TakeOver::default())).await?;
    done("/backups", "This cluster has taken over the backups")
}
