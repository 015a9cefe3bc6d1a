//! `pontoon template`: projects from public catalogues.

use std::io::{self, IsTerminal};

use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::projects::{DeployTemplate, ProjectPlan, PutTemplateSource, Template, TemplateDetails, TemplateInput};
use pontoon_api::query::TemplateQuery;
use pontoon_model::{ProjectName, slug};

use super::compose::follow;
use crate::args::Format;
use crate::client::Client;
use crate::confirm::{self, YesArg};
use crate::error::Usage;
use crate::output::{self, or_none, pairs, table};
use crate::session::Session;
use crate::verb::apps::env::parse_pair;

/// In characters.
const DESCRIPTION_WIDTH: usize = 90;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Add, list and remove catalogues in the format of Coolify or Dokploy
    #[command(subcommand)]
    Source(Source),
    /// Find templates by words in their names, descriptions and tags
    Search {
        /// All of them must match; without any, all templates are listed
        words: Vec<String>,
    },
    /// Show a template's variables and its compose file
    Show {
        /// NAME, or SOURCE/NAME if several sources have it
        template: String,
    },
    /// Deploy a template as a project, or update that
    Deploy(DeployArgs),
}

#[derive(Debug, Subcommand)]
pub enum Source {
    /// Add a catalogue
    #[command(visible_alias = "add")]
    Create {
        /// URL of Coolify's service-templates-latest.json, or of Dokploy's meta.json or its folder
        url: String,
        /// Name of the source; replaces one of that name [default: coolify or dokploy, by the URL]
        #[arg(long)]
        name: Option<String>,
    },
    /// List the catalogues
    List,
    /// Remove a catalogue; its projects stay
    Remove {
        /// Name of the source
        name: String,
    },
}

#[derive(Debug, Args)]
#[command(
    after_help = "Values and host names are kept for later deploys. Nothing is taken from this shell's variables."
)]
pub struct DeployArgs {
    /// NAME, or SOURCE/NAME if several sources have it
    template: String,
    /// Name of the project [default: that of the template]
    #[arg(long, value_name = "NAME")]
    project: Option<ProjectName>,
    /// Set a variable of the template; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_pair)]
    set: Vec<(String, String)>,
    /// Use your own host name for a service, by default the first with an address; can be repeated
    #[arg(long, value_name = "[SERVICE=]HOST")]
    domain: Vec<String>,
    /// Replace the template's PostgreSQL with a service that is replicated to three sites
    #[arg(long)]
    replicated_postgres: bool,
    /// Restart all services with the newest images of their tags, such as latest
    #[arg(long)]
    pull: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    yes: YesArg,
}

pub(super) async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::Source(verb) => source(client, format, verb).await,
        Verb::Search { words } => {
            let row = |Template { source, name, description, .. }: &Template| {
                let more = if description.chars().count() > DESCRIPTION_WIDTH { "…" } else { "" };
                [format!("{source}/{name}"), description.chars().take(DESCRIPTION_WIDTH).collect::<String>() + more]
            };
            ensure_sources(client).await?;
            let found = client.send(call::search_templates(&TemplateQuery { search: Some(words.join(" ")) })).await?;
            output::print(format, &found.templates, |all| table(["TEMPLATE", "DESCRIPTION"], all.iter().map(row)))?;
            ensure!(found.errors.is_empty(), "the list is not complete: {}", found.errors.join("; "));
            Ok(())
        }
        Verb::Show { template } => {
            let (source, name) = find(client, &template).await?;
            Ok(output::print(format, &client.send(call::show_template(&source, &name)).await?, show)?)
        }
        Verb::Deploy(args) => deploy(session, args).await,
    }
}

async fn source(client: &Client, format: Format, verb: Source) -> anyhow::Result<()> {
    let known = client.send(call::list_template_sources()).await?;
    let (changed, done) = match verb {
        Source::List => {
            let rows = known.iter().map(|source| [source.name.clone(), source.url.clone()]);
            return Ok(output::print(format, &known, |_| table(["NAME", "URL"], rows))?);
        }
        Source::Create { url, name } => {
            let usual = if url.ends_with(".json") && !url.ends_with("/meta.json") { "coolify" } else { "dokploy" };
            if let Some(other) = known
                .iter()
                .find(|other| name.is_none() && !other.default && other.name == usual && !other.url.starts_with(&url))
            {
                return Err(Usage(format!("the source {usual} is {}; name this one with --name", other.url)).into());
            }
            let name = name.unwrap_or(usual.into());
            let changed = client.send(call::put_template_source(&name, &PutTemplateSource { url })).await?;
            if known.iter().any(|source| source.default) {
                output::note("note: the default catalogues are no longer searched, unless you add them, too");
            }
            (changed, format!("added the source {name}; `pontoon template search WORD` finds its templates"))
        }
        Source::Remove { name } => {
            (client.send(call::remove_template_source(&name)).await?, format!("removed the source {name}"))
        }
    };
    Ok(output::print(format, &changed, |_| done)?)
}

async fn ensure_sources(client: &Client) -> anyhow::Result<Vec<String>> {
    let sources = client.send(call::list_template_sources()).await?;
    ensure!(!sources.is_empty(), "there are no catalogues yet; add one with `pontoon template source create URL`");
    Ok(sources.into_iter().map(|source| source.name).collect())
}

/// The source and the name of a template.
async fn find(client: &Client, text: &str) -> anyhow::Result<(String, String)> {
    if let Some((source, name)) = text.split_once('/') {
        return Ok((source.into(), name.into()));
    }
    if let [only] = ensure_sources(client).await?.as_slice() {
        return Ok((only.clone(), text.into()));
    }
    let found = client.send(call::search_templates(&TemplateQuery { search: Some(text.into()) })).await?;
    ensure!(found.errors.is_empty(), "{}. To use another source, write SOURCE/{text}", found.errors.join("; "));
    let sources: Vec<_> = found.templates.into_iter().filter(|one| one.name == text).map(|one| one.source).collect();
    match sources.as_slice() {
        [] => bail!("there is no template {text}; see `pontoon template search {text}`"),
        [source] => Ok((source.clone(), text.into())),
        many => bail!(
            "several sources have it; write {}",
            Vec::from_iter(many.iter().map(|one| format!("{one}/{text}"))).join(" or ")
        ),
    }
}

fn show(TemplateDetails { template, compose, inputs }: &TemplateDetails) -> String {
    let facts = pairs([
        ("template", format!("{}/{}", template.source, template.name)),
        ("description", template.description.clone()),
        ("documentation", or_none(template.documentation.as_ref())),
    ]);
    let row = |input: &TemplateInput| {
        let special =
            [(input.required, "(required)"), (input.generated, "(generated)")].into_iter().find(|(is, _)| *is);
        [input.name.clone(), special.map_or_else(|| or_none(input.default.as_ref()), |(_, text)| text.into())]
    };
    format!(
        "{facts}\n\n{}\n\n{}",
        table(["VARIABLE", "DEFAULT"], inputs.iter().map(row)),
        compose.replace("\r\n", "\n").trim_end()
    )
}

async fn deploy(session: &Session, args: DeployArgs) -> anyhow::Result<()> {
    let client = &session.client;
    let (source, template) = find(client, &args.template).await?;
    let project = args.project.map_or_else(|| slug(&template).parse().context("choose a name with --project"), Ok)?;
    let domain = |text: &String| {
        let (service, host) = text.split_once('=').unwrap_or(("", text));
        anyhow::Ok((
            service.to_owned(),
            pontoon_api::traffic::typed_domain::parse(host).map_err(anyhow::Error::msg)?.to_string(),
        ))
    };
    let (set, domains) = (args.set.into_iter().collect(), args.domain.iter().map(domain).collect::<Result<_, _>>()?);
    let mut body = DeployTemplate {
        source,
        template,
        set,
        domains,
        replicated_postgres: args.replicated_postgres,
        digest: None,
        dry_run: true,
        pull: args.pull,
    };
    let refused = || format!("{} was not deployed", args.template);
    let plan = client.send(call::deploy_template(&project, &body)).await.with_context(refused)?;
    follow::print_changes(&plan);
    let may_ask = !args.dry_run && !args.yes.yes && io::stdin().is_terminal() && plan.missing_grants.is_empty();
    if let Some(service) = &plan.replaceable_postgres {
        match may_ask {
            true => {
                body.replicated_postgres =
                    confirm::agrees(&format!("Replace {service} with a PostgreSQL in three sites?"))?
            }
            false => output::note(&format!(
                "note: --replicated-postgres would replace {service} with a PostgreSQL in three sites"
            )),
        }
    }
    if plan.is_update && !is_change(&plan) {
        output::note("note: --pull gets newer images with the same tags");
    }
    if args.dry_run {
        plan.missing_grants.iter().for_each(|command| output::note(&format!("note: it needs a grant: {command}")));
        return Ok(output::print(session.format, &plan, |_| "this was a dry run; nothing was changed".into())?);
    }
    if is_change(&plan) && !args.yes.yes && plan.missing_grants.is_empty() {
        if !may_ask {
            return Err(
                Usage(format!("this updates {project} as shown; add --yes to confirm without a terminal")).into()
            );
        }
        ensure!(confirm::agrees(&format!("Update {project}?"))?, "nothing was changed");
    }
    (body.digest, body.dry_run) = (plan.template_digest, false);
    let plan = client.send(call::deploy_template(&project, &body)).await.with_context(refused)?;
    follow::to_its_end(session, &plan).await?;
    if !client.send(call::show_project(&project)).await?.variables.is_empty() {
        output::note(&format!("`pontoon project env list {project} --show` prints its passwords and other values"));
    }
    Ok(())
}

fn is_change(plan: &ProjectPlan) -> bool {
    plan.is_update && plan.services.iter().any(|service| !service.changes.is_empty())
}
