//! Up to level 4, an assignment carried the instructions for the agent as variables in the app's environment.

use std::collections::BTreeMap;

use crate::{Assignment, BuildSpec, MemoryBytes, ProcessName, Runtime, ServoSpec, VolumeMount};

const RUNTIME: &str = "PONTOON_RUNTIME";
const MAX_TASKS: &str = "PONTOON_MAX_TASKS";
/// In bytes.
const MAX_DISK: &str = "PONTOON_MAX_DISK";
const STOP_SIGNAL: &str = "PONTOON_STOP_SIGNAL";
/// JSON: paths and contents.
const FILES: &str = "PONTOON_FILES";
const REPLACES: &str = "PONTOON_REPLACES";
/// JSON: paths, and their folders on the host.
const VOLUMES: &str = "PONTOON_VOLUMES";
/// Folders, separated by commas.
const EXISTING_VOLUMES: &str = "PONTOON_EXISTING_VOLUMES";
/// Separated by commas.
const NAMES: &str = "PONTOON_NAMES";
const HEALTH_COMMAND: &str = "PONTOON_HEALTH_COMMAND";

type Env = BTreeMap<String, String>;

/// A variable of an assignment that cannot be read. The message has no value, since that may be a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the assignment has an invalid value in {variable}")]
pub struct InvalidInstruction {
    variable: &'static str,
}

/// For the one in an agent's journal, by which its servos run until a controller sends the next.
pub fn migrate_assignment(assignment: &mut Assignment) -> Result<(), InvalidInstruction> {
    if assignment.level > super::LEVEL {
        return Ok(());
    }
    assignment.level = crate::OLDEST_LEVEL;
    for BuildSpec { env, runtime, dockerfile, .. } in &mut assignment.builds {
        *runtime = env.remove(RUNTIME).map(Runtime::from);
        *dockerfile = env.remove(Runtime::DOCKERFILE);
    }
    assignment.servos.iter_mut().try_for_each(servo_from_env)
}

fn servo_from_env(spec: &mut ServoSpec) -> Result<(), InvalidInstruction> {
    let env = &mut spec.env;
    spec.check_host = env.get(ServoSpec::DOMAIN).filter(|_| spec.process == ProcessName::web()).cloned();
    spec.runtime = env.remove(RUNTIME).map(Runtime::from);
    spec.max_tasks = parse(env, MAX_TASKS, str::parse)?;
    spec.max_disk = parse(env, MAX_DISK, str::parse)?.map(MemoryBytes);
    spec.stop_signal = env.remove(STOP_SIGNAL);
    spec.replaces = parse(env, REPLACES, str::parse)?;
    spec.health_command = env.remove(HEALTH_COMMAND);
    spec.names = split(env.remove(NAMES));
    spec.files = parse(env, FILES, |text| serde_json::from_str(text))?.unwrap_or_default();
    let existing = split(env.remove(EXISTING_VOLUMES));
    let folders: Env = parse(env, VOLUMES, |text| serde_json::from_str(text))?.unwrap_or_default();
    let mount = |(path, folder)| (path, VolumeMount { must_exist: existing.contains(&folder), folder });
    spec.volumes = folders.into_iter().map(mount).collect();
    Ok(())
}

fn parse<T, E>(
    env: &mut Env,
    variable: &'static str,
    read: impl FnOnce(&str) -> Result<T, E>,
) -> Result<Option<T>, InvalidInstruction> {
    env.remove(variable).map(|text| read(&text).map_err(|_| InvalidInstruction { variable })).transpose()
}

fn split(list: Option<String>) -> Vec<String> {
    list.iter().flat_map(|list| list.split(',')).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{BlobRef, BuildId, Digest, Language, ServoId};

    fn env(variables: &[(&str, &str)]) -> Env {
        variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn typed() -> Assignment {
        let blob = BlobRef { digest: Digest([1; 32]), size: MemoryBytes(1) };
        let mount = |folder: &str, must_exist| VolumeMount { folder: folder.into(), must_exist };
        let servo = ServoSpec {
            env: env(&[("A", "b"), ("PONTOON_DOMAIN", "shop.example")]),
            runtime: Some(Runtime::new("php-8.4", &["git".into()])),
            check_host: Some("shop.example".into()),
            health_command: Some("check".into()),
            stop_signal: Some("SIGINT".into()),
            replaces: Some(ServoId(2)),
            max_tasks: Some(9),
            max_disk: Some(MemoryBytes(1024)),
            files: env(&[("/run/key", "a \"secret\"")]),
            volumes: [("/data".into(), mount("shop/data.1", true)), ("/new".into(), mount("shop/new.2", false))].into(),
            names: vec!["db".into(), "web.shop".into()],
            ..ServoSpec::new(ServoId(3), "shop".parse().unwrap(), blob, "serve")
        };
        let build = BuildSpec {
            runtime: Some(Runtime::new("dockerfile", &[])),
            dockerfile: Some("ops/Dockerfile".into()),
            ..BuildSpec::new(BuildId(4), servo.app.clone(), blob, Language::Procfile, Duration::from_secs(60))
        };
        Assignment {
            host: "h".parse().unwrap(),
            generation: 7,
            servos: vec![servo],
            builds: vec![build],
            level: 7,
            mirrors: Default::default(),
        }
    }

    fn of_level_4() -> Assignment {
        let variables = env(&[
            ("A", "b"),
            ("PONTOON_DOMAIN", "shop.example"),
            ("PONTOON_EXISTING_VOLUMES", "shop/data.1"),
            ("PONTOON_FILES", r#"{"/run/key":"a \"secret\""}"#),
            ("PONTOON_HEALTH_COMMAND", "check"),
            ("PONTOON_MAX_DISK", "1024"),
            ("PONTOON_MAX_TASKS", "9"),
            ("PONTOON_NAMES", "db,web.shop"),
            ("PONTOON_REPLACES", "s2"),
            ("PONTOON_RUNTIME", "php-8.4,git"),
            ("PONTOON_STOP_SIGNAL", "SIGINT"),
            ("PONTOON_VOLUMES", r#"{"/data":"shop/data.1","/new":"shop/new.2"}"#),
        ]);
        let (mut old, blob) = (Assignment { level: 0, ..typed() }, typed().servos[0].bundle);
        old.servos[0] =
            ServoSpec { env: variables, ..ServoSpec::new(ServoId(3), "shop".parse().unwrap(), blob, "serve") };
        let env = env(&[("PONTOON_DOCKERFILE", "ops/Dockerfile"), ("PONTOON_RUNTIME", "dockerfile")]);
        old.builds[0] = BuildSpec { env, runtime: None, dockerfile: None, ..old.builds[0].clone() };
        old
    }

    #[test]
    fn variables_become_fields_once() {
        let mut assignment = of_level_4();
        for _ in 0..2 {
            migrate_assignment(&mut assignment).unwrap();
            assert_eq!(assignment, typed());
        }
    }

    #[test]
    fn an_unreadable_instruction_is_an_error_and_not_a_default() {
        for variable in [VOLUMES, FILES, REPLACES, MAX_TASKS, MAX_DISK] {
            let mut old = of_level_4();
            old.servos[0].env.insert(variable.into(), "{\"/data\":".into());
            assert_eq!(migrate_assignment(&mut old), Err(InvalidInstruction { variable }));
        }
    }
}
