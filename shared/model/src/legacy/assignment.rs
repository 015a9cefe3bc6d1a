//! Up to level 4, an assignment carried the instructions for the agent as variables in the app's environment.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::mem::take;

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

/// Moves the instructions that agents of level 4 know into the environments. Later ones stay in their fields.
pub fn instructions_to_env(assignment: &mut Assignment) {
    assignment.servos.iter_mut().for_each(servo_to_env);
    for BuildSpec { env, runtime, dockerfile, .. } in &mut assignment.builds {
        set(env, RUNTIME, runtime.take());
        set(env, Runtime::DOCKERFILE, dockerfile.take());
    }
}

/// The reverse of [`instructions_to_env`].
pub fn instructions_from_env(assignment: &mut Assignment) -> Result<(), InvalidInstruction> {
    for BuildSpec { env, runtime, dockerfile, .. } in &mut assignment.builds {
        *runtime = env.remove(RUNTIME).map(Runtime::from);
        *dockerfile = env.remove(Runtime::DOCKERFILE);
    }
    assignment.servos.iter_mut().try_for_each(servo_from_env)
}

fn servo_to_env(spec: &mut ServoSpec) {
    let env = &mut spec.env;
    // Those agents take it from the app's own variable.
    spec.check_host = None;
    set(env, RUNTIME, spec.runtime.take());
    set(env, MAX_TASKS, spec.max_tasks.take());
    set(env, MAX_DISK, spec.max_disk.take().map(|disk| disk.0));
    set(env, STOP_SIGNAL, spec.stop_signal.take());
    set(env, REPLACES, spec.replaces.take());
    set(env, HEALTH_COMMAND, spec.health_command.take());
    set(env, NAMES, list(take(&mut spec.names)));
    set(env, FILES, object(take(&mut spec.files)));
    let volumes = take(&mut spec.volumes);
    let existing = volumes.values().filter(|mount| mount.must_exist).map(|mount| mount.folder.clone());
    set(env, EXISTING_VOLUMES, list(existing.collect()));
    set(env, VOLUMES, object(volumes.into_iter().map(|(path, mount)| (path, mount.folder)).collect()));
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

fn set(env: &mut Env, variable: &str, value: Option<impl Display>) {
    env.extend(value.map(|value| (variable.to_owned(), value.to_string())));
}

fn parse<T, E>(
    env: &mut Env,
    variable: &'static str,
    read: impl FnOnce(&str) -> Result<T, E>,
) -> Result<Option<T>, InvalidInstruction> {
    env.remove(variable).map(|text| read(&text).map_err(|_| InvalidInstruction { variable })).transpose()
}

fn list(items: Vec<String>) -> Option<String> {
    (!items.is_empty()).then(|| items.join(","))
}

fn split(list: Option<String>) -> Vec<String> {
    list.iter().flat_map(|list| list.split(',')).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

fn object(map: Env) -> Option<serde_json::Value> {
    (!map.is_empty()).then(|| map.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{BlobRef, BuildId, Digest, Language, ServoId, wire};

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
        Assignment { host: "h".parse().unwrap(), generation: 7, servos: vec![servo], builds: vec![build], level: 0 }
    }

    #[test]
    fn an_agent_of_level_4_gets_the_variables_that_it_knows() {
        let mut sent = typed();
        sent.servos[0].min_uptime = Some(Duration::from_secs(3));
        let sent = sent.for_level(4).unwrap();
        assert_eq!(wire::level_of(&sent), 1);
        let expected = env(&[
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
        assert_eq!(sent.servos[0].env, expected);
        let expected = env(&[("PONTOON_DOCKERFILE", "ops/Dockerfile"), ("PONTOON_RUNTIME", "dockerfile")]);
        assert_eq!(sent.builds[0].env, expected);
    }

    #[test]
    fn an_agent_gets_the_same_specs_at_every_level() {
        for level in 1..=crate::NEWEST_LEVEL {
            let bytes = wire::encode(&typed().for_level(level).unwrap()).unwrap();
            let received = wire::decode::<Assignment>(&bytes).unwrap().received().unwrap();
            assert_eq!((received.servos, received.builds), (typed().servos, typed().builds), "level {level}");
        }
    }

    #[test]
    fn an_unreadable_instruction_is_an_error_and_not_a_default() {
        for variable in [VOLUMES, FILES, REPLACES, MAX_TASKS, MAX_DISK] {
            let mut sent = typed().for_level(4).unwrap();
            sent.servos[0].env.insert(variable.into(), "{\"/data\":".into());
            assert_eq!(sent.received(), Err(InvalidInstruction { variable }));
        }
    }
}
