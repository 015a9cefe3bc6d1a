//! The DNS records of the base domain, and the balancers as its name servers.

use pontoon_api::traffic::dns::{BaseDomain, DnsRecord, SetNameServers};

use crate::pages::prelude::*;

pub(super) const PAGE: &str = "/https/dns";

pub(super) fn routes() -> Routes {
    vec![(PAGE, get(show).post(set_name_servers))]
}

async fn show(api: Api) -> Answer<Markup> {
    let BaseDomain { name, name_servers, records, faults, notes, .. } = api.send(call::show_base_domain()).await?;
    let form = |verb| Form::new(Endpoint::SetNameServers, PAGE, verb).hidden("on", !name_servers);
    let switch = match name_servers {
        true => form("Stop answering").ask("Visitors no longer find the apps until you replace the NS records, and the wildcard certificate is removed."),
        false => form("Use the balancers as name servers").dialog(
            "Visitors are then sent only to healthy balancers, and all apps get HTTPS. The balancers need port 53, for UDP and TCP.",
        ),
    };
    let list = record_table(&records);
    let works = (name_servers && faults.is_empty()).then(|| format!("{name} is delegated to the balancers."));
    let content = html! { (notices(Tone::Good, works)) (notices(Tone::Warning, &faults)) (list) (notices(Tone::Neutral, &notes)) };
    Ok(Page::new(Section::Https, format!("DNS records of {name}"))
        .show(card("Records").about("Create these at your DNS provider.").action(switch).show(content)))
}

pub(crate) fn record_table(records: &[DnsRecord]) -> Markup {
    if records.is_empty() {
        return ui::empty(Icon::Globe, "No balancer has an address yet.");
    }
    let rows = html! {
        @for one in records { tr { th scope="row" { (one.name) } td { (one.kind) } td { (ui::to_copy(&one.value)) } } }
    };
    ui::table("records", &["Name", "Type", "Value"], rows)
}

async fn set_name_servers(form: Submitted) -> Answer<Done> {
    let on = form.get("on")?;
    form.send(call::set_name_servers(&SetNameServers { on })).await?;
    done(PAGE, if on { "The balancers begin to answer within seconds" } else { "The balancers no longer answer" })
}
