//! The gallery of templates, and the catalogues that they come from.

use pontoon_api::escaped::Escaped;
use pontoon_api::projects::{DeployTemplate, PutTemplateSource, TemplateInput, TemplateSource};
use pontoon_api::query::TemplateQuery;
use pontoon_model::ProjectName;

use super::compose;
use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![
        ("/templates", get(gallery).post(add_catalogue)),
        ("/templates/remove", post(remove_catalogue)),
        ("/templates/{source}/{template}", get(ask).post(deploy)),
    ]
}

async fn gallery(api: Api) -> Answer<Markup> {
    let sources = api.send(call::list_template_sources()).await?;
    let (templates, errors) = match api.send(call::search_templates(&TemplateQuery::default())).await {
        Ok(found) => (found.templates, found.errors),
        Err(failure) => (Vec::new(), Vec::from_iter((!sources.is_empty()).then_some(failure.message))),
    };
    let list =
        List::new("templates", &templates, |one| format!("{} {} {}", one.name, one.description, one.tags.join(" ")));
    let tiles = list.or(Icon::Grid, "There are no templates until an admin adds a catalogue.").items("gallery", |one| {
        let about = html! { (format!("{:.200}", one.description)) @if sources.len() > 1 { " " (badge(Tone::Neutral, &one.source)) } };
        ui::tile(&format!("/templates/{}/{}", Escaped(&one.source), Escaped(&one.name)), format!("{:.2}", one.name), &one.name, about)
    });
    Ok(Page::of(Section::Templates)
        .without_updates()
        .show(html! { (notices(Tone::Bad, errors)) (tiles) (catalogues(&sources)) }))
}

fn catalogues(sources: &[TemplateSource]) -> Markup {
    let add = |verb| Form::new(Endpoint::PutTemplateSource, "/templates", verb);
    let own = add("Add a catalogue".to_owned())
        .fields([Field::text("name", "Name").required(), Field::text("url", "URL").main()]);
    let public = TemplateSource::PUBLIC
        .into_iter()
        .filter(|(name, url)| sources.iter().all(|source| source.name != *name && source.url != *url));
    let public = html! { @for (name, url) in public { (add(format!("Add the {name} catalogue")).hidden("name", name).hidden("url", url)) } };
    let list = List::new("catalogues", sources, |source| source.name.clone()).table(&["Name", "URL", ""], |source| {
        let remove = Form::new(Endpoint::RemoveTemplateSource, "/templates/remove", "Remove").item(&source.name);
        html! { th scope="row" { (source.name) } td.prose { (source.url) } td { div.actions { @if source.default { (badge(Tone::Neutral, "default")) } @else { (remove.ask("Its projects stay, but cannot be updated.")) } } } }
    });
    let own = own.dialog("In the format of Coolify's `service-templates-latest.json` or Dokploy's `meta.json`. It replaces the default catalogues, which you can add again.");
    card("Catalogues")
        .about("Others maintain them; read a template before you deploy it.")
        .action(public)
        .action(own)
        .show(list)
}

async fn add_catalogue(form: Submitted) -> Answer<Done> {
    let name: String = form.get("name")?;
    form.confirm_replacing(&name, form.send(call::list_template_sources()).await?.iter().map(|source| &source.name))?;
    form.send(call::put_template_source(&name, &PutTemplateSource { url: form.get("url")? })).await?;
    done("/templates", "Added the catalogue")
}

async fn remove_catalogue(form: Submitted) -> Answer<Done> {
    form.send(call::remove_template_source(&form.get::<String>("item")?)).await?;
    done("/templates", "Removed the catalogue")
}

async fn ask(api: Api, Path((source, name)): Path<(String, String)>) -> Answer<Markup> {
    let (details, updated) = (api.send(call::show_template(&source, &name)).await?, visit::query().text("project"));
    let field = |input: &TemplateInput| {
        let field = Field::text(&format!("set.{}", input.name), &input.name);
        match &input.default {
            _ if updated.is_some() => field.hint("Empty: it stays as it is."),
            _ if input.required => field.required(),
            _ if input.generated => field.hint("Empty: a random value."),
            Some(value) if !value.is_empty() => field.hint(format!("Empty: {value}")),
            _ => field,
        }
    };
    let form = Form::new(Endpoint::DeployTemplate, visit::path(), "Deploy").reviewed().fields([
        Field::text("name", "Project").value(updated.clone().unwrap_or_else(|| pontoon_model::slug(&name))).required(),
        Field::text("domain", "Domain").hint("Optional; it has a default name."),
    ]);
    let form = form
        .fields(details.inputs.iter().filter(|input| input.required).map(field))
        .more(details.inputs.iter().filter(|input| !input.required).map(field));
    let form = form.more([if updated.is_some() {
        compose::pull_field()
    } else {
        Field::switch("replicated", "Replace its PostgreSQL with a replicated one", false)
    }]);
    Ok(Page::new(Section::Templates, &name).about(&details.template.description).without_updates().show(html! {
        div.columns {
            (card("Settings").show(form))
            (card("Compose file").action(html! { @if let Some(url) = &details.template.documentation { (ui::web_link(url)) } }).show(html! { pre { (details.compose) } }))
        }
    }))
}

async fn deploy(form: Submitted, Path((source, template)): Path<(String, String)>) -> Answer<Done> {
    let (project, dry_run) = (form.get::<ProjectName>("name")?, !form.is_confirmed());
    let body = DeployTemplate {
        source,
        template,
        set: form
            .group("set.")
            .filter(|pair| !pair.1.is_empty())
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
        domains: form.domain("domain")?.map(|domain| (String::new(), domain.to_string())).into_iter().collect(),
        replicated_postgres: form.is_on("replicated"),
        digest: form.optional("_digest")?.filter(|_| !dry_run),
        dry_run,
        pull: form.is_on("pull"),
    };
    let plan = form.send(call::deploy_template(&project, &body)).await?;
    form.confirm(html! { (compose::review(&plan)) input type="hidden" name="_digest" value=[plan.template_digest]; })?;
    done(format!("/projects/{project}"), "")
}
