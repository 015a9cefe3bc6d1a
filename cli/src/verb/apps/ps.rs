//! `pontoon ps`: an app's servos.

use clap::Args;
use pontoon_api::observability::usage::{ServoUsage, Usage};
use pontoon_api::{Servo, call};
use pontoon_model::ServoId;

use crate::args::{AppArg, Format};
use crate::output::{self, age, table};
use crate::session::{Session, app_of};

#[derive(Debug, Args)]
pub struct PsArgs {
    /// Show only this servo, e.g. s12, with its last output if it has exited
    pub servo: Option<ServoId>,
    #[command(flatten)]
    pub app: AppArg,
}

/// Prints the servos, and on stderr what the app is waiting for.
pub async fn run(session: &Session, args: &PsArgs) -> anyhow::Result<()> {
    let app = app_of(&args.app)?;
    if let Some(servo) = args.servo {
        let servo = session.client.send(call::show_servo(&app, servo)).await?;
        return Ok(output::print(session.format, &servo, one)?);
    }
    let servos = session.client.send(call::list_servos(&app)).await?;
    // The list is useful without it.
    let usage = if session.format == Format::Table {
        session.client.send(call::show_usage()).await.unwrap_or_default()
    } else {
        Usage::default()
    };
    output::print(session.format, &servos, |servos| list(servos, &usage.servos))?;
    if session.format == Format::Table {
        for waiting in session.client.send(call::show_app(&app)).await?.waiting {
            output::note(&format!("waiting: {waiting}"));
        }
    }
    Ok(())
}

fn list(servos: &[Servo], usage: &[ServoUsage]) -> String {
    let header =
        ["SERVO", "PROCESS", "RELEASE", "HOST", "SITE", "STATE", "ROUTED", "CPU", "MEMORY", "RESTARTS", "AGE", "EXIT"];
    table(header, servos.iter().map(|servo| row(servo, usage.iter().find(|used| used.servo == servo.id))))
}

fn one(servo: &Servo) -> String {
    let end = servo.exit.as_ref().map(|exit| format!("{} ({})", exit.code, exit.reason));
    let mut text = output::pairs([
        ("servo", servo.id.to_string()),
        ("runs", servo.one_off.clone().unwrap_or_else(|| servo.process.to_string())),
        ("release", servo.release.to_string()),
        ("host", servo.host.to_string()),
        ("state", servo.state.to_string()),
        ("age", age(servo.created_at)),
        ("exit", output::or_none(end)),
    ]);
    for line in servo.exit.iter().flat_map(|exit| &exit.last_lines) {
        text.push_str("\n  ");
        text.push_str(line);
    }
    text
}

fn row(servo: &Servo, usage: Option<&ServoUsage>) -> [String; 12] {
    let process = match &servo.one_off {
        Some(command) => format!("run: {command}"),
        None => servo.process.to_string(),
    };
    let enforced = if servo.limits_enforced { "" } else { " (not enforced)" };
    let exit = servo.exit.as_ref().map(|exit| format!("{} ({})", exit.code, exit.reason));
    [
        servo.id.to_string(),
        process,
        servo.release.to_string(),
        servo.host.to_string(),
        servo.site.to_string(),
        servo.state.to_string(),
        if servo.routed { "yes" } else { "no" }.to_owned(),
        usage.map(|used| used.cpu.to_string()).unwrap_or_default(),
        format!("{}{}{enforced}", usage.map(|used| format!("{}/", used.memory)).unwrap_or_default(), servo.memory),
        servo.restarts.to_string(),
        age(servo.created_at),
        exit.unwrap_or_default(),
    ]
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_api::Exit;
    use pontoon_kit::clock;
    use pontoon_model::{CpuMillis, MemoryBytes};

    use super::*;

    fn servo() -> Servo {
        Servo {
            id: ServoId(12),
            app: "guestbook".parse().unwrap(),
            process: "web".parse().unwrap(),
            release: "v3".parse().unwrap(),
            host: "host-east".parse().unwrap(),
            site: "dev.east".parse().unwrap(),
            state: "ready".into(),
            routed: true,
            address: Some("127.0.0.1:20001".into()),
            memory: MemoryBytes::mib(256),
            limits_enforced: true,
            note: None,
            restarts: 0,
            created_at: clock::unix_millis() - 5_000_000,
            exit: None,
            one_off: None,
        }
    }

    #[test]
    fn servos_one_off_commands_and_exits_are_shown() {
        let exit = Exit { code: 137, reason: "killed by signal 9".into(), last_lines: Vec::new() };
        let one_off = Servo {
            id: ServoId(13),
            state: "exited".into(),
            routed: false,
            limits_enforced: false,
            exit: Some(exit),
            one_off: Some("ls -l".into()),
            ..servo()
        };
        let used = ServoUsage {
            servo: ServoId(12),
            app: "guestbook".parse().unwrap(),
            process: "web".parse().unwrap(),
            host: "host-east".parse().unwrap(),
            cpu: CpuMillis(250),
            memory: MemoryBytes::mib(31),
            memory_limit: MemoryBytes::mib(256),
            restarts: 0,
            received: None,
            sent: None,
        };
        expect![[r#"
            SERVO   PROCESS      RELEASE   HOST        SITE       STATE    ROUTED   CPU   MEMORY                RESTARTS   AGE   EXIT
            s12     web          v3        host-east   dev.east   ready    yes      0.2   31M/256M              0          83m   -
            s13     run: ls -l   v3        host-east   dev.east   exited   no       -     256M (not enforced)   0          83m   137 (killed by signal 9)"#]]
        .assert_eq(&list(&[servo(), one_off.clone()], &[used]));
        let exit = one_off.exit.map(|exit| Exit { last_lines: vec!["total 0".into()], ..exit });
        expect![[r#"
            servo:    s13
            runs:     ls -l
            release:  v3
            host:     host-east
            state:    exited
            age:      83m
            exit:     137 (killed by signal 9)
              total 0"#]]
        .assert_eq(&one(&Servo { exit, ..one_off }));
    }
}
