//! What was seen to be wrong with an app, on its first page and on those of its deploys.

use pontoon_api::apps::findings::Dismissal;
use pontoon_api::states::FindingCode;

use crate::pages::prelude::*;

const NOT_KEPT: &str =
    "Each deploy and restart then deletes these files. Those that are set aside already are deleted in 48 hours.";

pub(super) fn routes() -> Routes {
    vec![("/apps/{app}/findings", post(dismiss))]
}

pub(super) async fn show(api: &Api, app: &AppName) -> Answer<Markup> {
    let found = api.send(call::show_findings(app)).await?;
    if found.findings.is_empty() && found.dismissed.is_empty() {
        return Ok(html! {});
    }
    let button = |verb, id: &str, dismissed: bool| {
        Form::new(Endpoint::DismissFinding, format!("/apps/{app}/findings"), verb)
            .item(id)
            .hidden("dismissed", dismissed)
    };
    Ok(card("Findings").about("What Pontoon has seen while the app ran.").show(html! {
        @for finding in &found.findings {
            (ui::notice(Tone::Warning, html! {
                p.hint { (finding.code) }
                p { strong { (message(&finding.evidence)) } }
                p { (advice(&finding.fix, &finding.actions)) }
                div.actions {
                    (actions::buttons(&finding.actions))
                    @let dismiss = button("Dismiss", &finding.id, true);
                    @if finding.code == FindingCode::NoVolume { (dismiss.ask(NOT_KEPT)) } @else { (dismiss) }
                }
            }))
        }
        @if !found.dismissed.is_empty() {
            details {
                summary { (counted(found.dismissed.len(), "dismissed finding")) }
                @for id in &found.dismissed { div.actions { code { (id) } (button("Show again", id, false)) } }
            }
        }
    }))
}

async fn dismiss(form: Submitted, Path(app): Path<AppName>) -> Answer<Done> {
    let dismissal = Dismissal { id: form.get("item")?, dismissed: form.get("dismissed")? };
    form.send(call::dismiss_finding(&app, &dismissal)).await?;
    done(Tab::Overview.of(&app), if dismissal.dismissed { "Dismissed" } else { "It is shown again" })
}
