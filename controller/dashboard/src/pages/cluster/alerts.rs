//! Webhooks: who hears of problems and deploys.

use pontoon_api::observability::webhooks::PutWebhook;
use pontoon_model::Webhook;

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/alerts", get(show).post(add)), ("/alerts/test", post(test)), ("/alerts/remove", post(remove))]
}

fn label(event: &str) -> &str {
    match event {
        Webhook::DEPLOYED => "A release goes live",
        Webhook::DEPLOY_FAILED => "A deploy fails",
        Webhook::BUILD_FAILED => "A build fails",
        Webhook::HOST_LOST => "A host is lost",
        Webhook::HOST_BACK => "A host is back",
        Webhook::CERTIFICATE_ENDS => "A certificate expires soon",
        Webhook::PROBLEM => "A problem begins",
        Webhook::SOLVED => "A problem is solved",
        other => other,
    }
}

async fn show(api: Api) -> Answer<Markup> {
    let webhooks = api.send(call::list_webhooks()).await?;
    let list = List::new("alerts", &webhooks, |one| one.name.clone()).or(Icon::Bell, "Nobody hears of problems yet.");
    let list = list.table(&["Name", "Sent to", "Events", "State", ""], |one| {
        html! {
            th scope="row" { (one.name) }
            td.wraps { (one.url) }
            td.prose { @if one.events.is_empty() { "all" } @else { (joined(&one.events)) } @if let Some(app) = &one.app { " of " (app) } }
            td.prose {
                @if let Some(error) = &one.error { (badge(Tone::Bad, "failing")) p.error { (message(error)) } }
                @else { (badge(Tone::Neutral, format!("{} waiting", one.waiting))) }
            }
            td {
                div.actions {
                    (Form::new(Endpoint::TestWebhook, "/alerts/test", "Test").item(&one.name))
                    (Form::new(Endpoint::RemoveWebhook, "/alerts/remove", "Remove").item(&one.name).ask("It gets no more events, nor those that still wait."))
                }
            }
        }
    });
    let url = "A webhook of Slack, Mattermost, Discord, Teams, Telegram, ntfy or your own server. For e-mail: `smtps://USER:PASSWORD@HOST?to=ADDRESS`.";
    let form = Form::new(Endpoint::PutWebhook, "/alerts", "Add the alert")
        .fields([Field::text("name", "Name").example("ops").required(), Field::text("url", "URL").hint(url).main()]);
    let form = form.more(Webhook::EVENTS.map(|event| Field::switch(&format!("event.{event}"), label(event), true)));
    let form = form.more([Field::text("app", "Only for this app")
        .hint("It then hears only of the builds, deploys and problems of that app.")]);
    Ok(Page::of(Section::Alerts)
        .about("Problems, lost hosts and deploys, by chat or e-mail.")
        .show(html! { div.card { (list) } (card("New alert").show(form)) }))
}

async fn add(form: Submitted) -> Answer<Markup> {
    let name: String = form.get("name")?;
    let mut body = PutWebhook {
        url: form.get("url")?,
        events: form.group("event.").map(|(event, _)| event.to_owned()).collect(),
        app: form.optional("app")?,
    };
    match body.events.len() {
        0 => return Err(Failure::invalid("Choose at least one event under More options.")),
        // It then gets those of later versions, too.
        all if all == Webhook::EVENTS.len() => body.events.clear(),
        _ => {}
    }
    form.confirm_replacing(&name, form.send(call::list_webhooks()).await?.iter().map(|one| &one.name))?;
    let added = form.send(call::put_webhook(&name, &body)).await?;
    let about = "Nothing was sent yet; Test does that. Your own server can check requests with this key, which is not shown again.";
    Ok(Page::of(Section::Alerts).secret("The alert is saved", about, &added.key))
}

async fn test(form: Submitted) -> Answer<Done> {
    form.send(call::test_webhook(&form.get::<String>("item")?)).await?;
    done("/alerts", "The receiver has accepted the test")
}

async fn remove(form: Submitted) -> Answer<Done> {
    form.send(call::remove_webhook(&form.get::<String>("item")?)).await?;
    done("/alerts", "Removed the alert")
}
