//! `pontoon project create`, `clone`, `member` and `quota`.

use clap::Subcommand;
use pontoon_api::call;
use pontoon_api::projects::{CloneProject, ClonedProject, NamedProject, Project, ProjectMember, SetMember};
use pontoon_model::accounts::{Email, Role};
use pontoon_model::{MemoryBytes, ProjectName, Quota};

use super::Name;
use crate::operation;
use crate::output::{self, table};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create an empty project
    Create(Name),
    /// Copy a project's members, quota, variables, apps and databases
    Clone {
        #[command(flatten)]
        name: Name,
        /// Name of the new project
        to: ProjectName,
        /// Fork its databases, instead of starting them empty
        #[arg(long)]
        with_data: bool,
    },
    /// List, add or remove its members
    #[command(subcommand)]
    Member(MemberVerb),
    /// Show or change how much its apps and databases may use together
    Quota {
        #[command(flatten)]
        name: Name,
        /// Maximum number of apps and databases, including previews
        #[arg(long, value_name = "N")]
        apps: Option<u32>,
        /// Maximum number of servos
        #[arg(long, value_name = "N")]
        servos: Option<u32>,
        /// Maximum total memory of all servos, e.g. 4G
        #[arg(long, value_parser = MemoryBytes::typed)]
        memory: Option<MemoryBytes>,
        /// Maximum disk space of volumes, snapshots and releases, e.g. 50G
        #[arg(long, value_parser = MemoryBytes::typed)]
        disk: Option<MemoryBytes>,
        /// Remove the quota
        #[arg(long, conflicts_with_all = ["apps", "servos", "memory", "disk"])]
        none: bool,
    },
}

#[derive(Debug, Subcommand)]
pub enum MemberVerb {
    /// List the members with their roles
    List(Name),
    /// Add somebody who has an account, or change their role
    Add {
        #[command(flatten)]
        name: Name,
        /// Address of the account
        email: Email,
        /// Role: viewer, developer or admin
        role: Role,
    },
    /// Remove a member; their terminals end, and what they have set up is paused
    Remove {
        #[command(flatten)]
        name: Name,
        /// Address of the account
        email: Email,
    },
}

pub(super) async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, format) = (&session.client, session.format);
    match verb {
        Verb::Create(Name { project }) => {
            session
                .change(
                    call::create_project(&NamedProject { project: project.clone() }),
                    format!("created the project {project}"),
                )
                .await
        }
        Verb::Clone { name, to, with_data } => {
            let request = call::clone_project(&name.project, &CloneProject { to: to.clone(), with_data, detach: true });
            let cloned = client.send(request).await?;
            operation::until_done(client, operation::started(cloned.operation)?).await?;
            Ok(output::print(format, &cloned, |cloned| describe(&to, cloned, with_data))?)
        }
        Verb::Quota { name: Name { project }, apps, servos, memory, disk, none } => {
            let old = client.send(call::show_project(&project).linearizable()).await?.quota;
            let new = if none {
                Quota::default()
            } else {
                Quota {
                    apps: apps.or(old.apps),
                    servos: servos.or(old.servos),
                    memory: memory.or(old.memory),
                    disk: disk.or(old.disk),
                }
            };
            if new != old {
                let changed = client.send(call::set_quota(&project, &new)).await?;
                let failed = "the quota is set, but these apps have no memory limit until they restart; `pontoon scale --memory` gives them more";
                crate::wait::restarts(client, &changed, failed).await?;
            }
            Ok(output::print(format, &client.send(call::show_project(&project)).await?, quota)?)
        }
        Verb::Member(MemberVerb::List(Name { project })) => {
            let row = |member: &ProjectMember| {
                [
                    member.user.to_string(),
                    format!("{}{}", member.role, if member.by_group { ", through a group" } else { "" }),
                ]
            };
            Ok(output::print(format, &client.send(call::list_members(&project)).await?, |all| {
                table(["EMAIL", "ROLE"], all.iter().map(row))
            })?)
        }
        Verb::Member(MemberVerb::Add { name: Name { project }, email, role }) => {
            session
                .change(
                    call::set_member(&project, &email, &SetMember { role }),
                    format!("{email} is {role} of {project}"),
                )
                .await
        }
        Verb::Member(MemberVerb::Remove { name: Name { project }, email }) => {
            session
                .change(call::remove_member(&project, &email), format!("{email} is no longer a member of {project}"))
                .await
        }
    }
}

pub(super) fn quota(Project { quota, used, .. }: &Project) -> String {
    fn part<T: std::fmt::Display>(what: &str, used: T, most: Option<T>) -> String {
        most.map_or(format!("{what} {used} (no limit)"), |most| format!("{what} {used} of {most}"))
    }
    let mut parts = vec![
        part("apps", used.apps, quota.apps),
        part("servos", used.servos, quota.servos),
        part("memory", MemoryBytes(used.memory), quota.memory),
    ];
    parts.extend(quota.disk.map(|most| match used.disk {
        Some(used) => part("disk", MemoryBytes(used), Some(most)),
        None => format!("disk up to {most} (being measured)"),
    }));
    parts.join(", ")
}

fn describe(to: &ProjectName, cloned: &ClonedProject, with_data: bool) -> String {
    let mut lines = vec![format!("created the project {to}")];
    let content = if with_data { "with the data of" } else { "empty and like" };
    lines.extend(cloned.databases.iter().map(|(old, new)| format!("{new} is ready, {content} {old}")));
    lines.extend(cloned.notes.iter().cloned());
    if !cloned.apps.is_empty() {
        lines.push(
            "Its apps have the variables of the originals. Replace keys that must differ, then start them:".into(),
        );
    }
    lines.extend(cloned.apps.iter().map(|(old, new)| format!("  pontoon promote --from {old} --app {new}")));
    lines.join("\n")
}
