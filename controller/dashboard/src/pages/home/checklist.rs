//! The first steps with a new cluster. Each counts as done when its effect can be seen.

use std::collections::BTreeSet;

use pontoon_api::Status;
use pontoon_api::query::AppQuery;

use crate::pages::prelude::*;

/// Base domains that need no DNS record of one's own.
const PROVISIONAL: [&str; 3] = ["localhost", "sslip.io", "nip.io"];

pub(super) async fn draw(api: &Api, status: &Status) -> Answer<Markup> {
    if !may(Endpoint::SetBackups) {
        return Ok(html! {});
    }
    let (controllers, hosts, domains, acme, backups, webhooks, apps, services) = try_join!(
        api.send(call::list_controllers()),
        api.send(call::list_hosts()),
        api.send(call::list_domains(&AppQuery::ALL)),
        api.send(call::show_acme()),
        api.send(call::show_backups()),
        api.send(call::list_webhooks()),
        api.send(call::list_apps()),
        api.send(call::list_services()),
    )?;
    let is_spread = BTreeSet::from_iter(controllers.iter().map(|one| &one.site)).len() >= 3
        && hosts.iter().any(|host| host.site != hosts[0].site);
    let has_domain = !domains.is_empty() || !PROVISIONAL.iter().any(|end| status.base_domain.ends_with(end));
    let has_app = apps.iter().any(|app| app.live.is_some() && services.iter().all(|service| service.name != app.name));
    let steps = [
        (is_spread, "Add machines", "Three sites survive the loss of one.", "/hosts#add-a-machine"),
        (has_domain, "Use your domain", "Each app gets a name below it.", "/https#base-domain"),
        (acme.on, "Turn on HTTPS", "Certificates renew by themselves.", "/https#automatic-certificates"),
        (
            backups.is_some_and(|backups| backups.last.is_some()),
            "Set up backups",
            "Keep a copy outside the cluster.",
            "/backups",
        ),
        (!webhooks.is_empty(), "Get alerts", "Hear of problems by chat or e-mail.", "/alerts"),
        (has_app, "Deploy an app", "From git, a template or a folder.", "/new"),
    ];
    let finished = steps.iter().filter(|step| step.0).count();
    Ok(html! {
        @if finished < steps.len() {
            div.card #first-steps {
                details open[!has_app || finished < 4 && status.problems.is_empty()] {
                    summary { strong { "First steps" } " · " (finished) " of " (steps.len()) " done" }
                    ol.steps {
                        @for (is_done, name, why, path) in steps {
                            @let tone = if is_done { Tone::Good } else { Tone::Neutral };
                            li.(tone.class()) {
                                strong { (tone.icon()) @if is_done { (name) span.hidden { ": done" } } @else { a href=(path) { (name) } } }
                                p.hint { (why) }
                            }
                        }
                    }
                }
            }
        }
    })
}
