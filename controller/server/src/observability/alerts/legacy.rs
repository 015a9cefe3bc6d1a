//! Reads the open alerts that feature level 4 stored as `problem/TIME/TEXT`, so that an upgrade neither repeats them nor
//! leaves them open. The texts are a released format: they do not follow the wording of today's problems.

use pontoon_api::problems::{Problem, ProblemKind as Kind, Severity};
use pontoon_model::Timestamp;

use super::tracker::Alert;

/// How each text began. `{}` is a part of the subject, and `_` is any word. The first match counts.
const TEXTS: &[(&str, Kind)] = &[
    ("no controller leads:", Kind::NoLeader),
    ("only 2 controllers vote:", Kind::EvenVoters),
    ("_ controllers vote,", Kind::EvenVoters),
    ("controller {} has", Kind::ControllerDiskLow),
    ("controller {} lacks", Kind::ControllerLagging),
    ("controller {}", Kind::ControllerDown),
    ("the cluster's time is _ _ ahead of the clock of controller {}", Kind::ControllerClockBehind),
    ("the timing of controller {}", Kind::ControllerTiming),
    ("no host has joined:", Kind::NoHosts),
    ("host {} in _ has been", Kind::HostSuspect),
    ("host {} in _ has a", Kind::HostDockerDown),
    ("host {} in _ has almost", Kind::HostDiskLow),
    ("host {} in _ lets", Kind::HostPortsOpen),
    ("balancer {}", Kind::BalancerDisconnected),
    ("the last backup", Kind::BackupOverdue),
    ("the cluster has had no backup", Kind::BackupOverdue),
    ("the certificate of {}", Kind::CertificateExpiring),
    ("log drain {}", Kind::LogDrainFailing),
    ("pool {} has", Kind::PoolProviderFailing),
    ("pool {} gets", Kind::PoolCannotProvision),
    ("{} _ of _ web servos", Kind::AppServosMissing),
    ("{} half of its answers", Kind::AppSlow),
    ("{} _ of its answers", Kind::AppServerErrors),
    ("{} volume {} uses", Kind::VolumeFull),
    ("{} its volumes are on", Kind::VolumeHostLost),
    ("{} its volumes cannot leave", Kind::VolumeBlocksDrain),
    ("{} its last snapshot", Kind::SnapshotFailed),
    ("{} the test restore", Kind::TestRestoreFailed),
    ("{} the service is not", Kind::ServiceNotReady),
    ("{}", Kind::AppWaiting),
];

/// Reads `TIME/TEXT`.
pub(super) fn read(stored: &str) -> Option<Alert> {
    let (at, text) = stored.split_once('/')?;
    let (kind, subject) = TEXTS.iter().find_map(|(pattern, kind)| Some((*kind, subject(pattern, text)?)))?;
    let message = text.split(';').next().unwrap_or(text).to_owned();
    // The severity is not known. The highest prevents a second alert.
    Some(Alert { at: Timestamp(at.parse().ok()?), kind, subject, severity: Severity::Critical, message, app: None })
}

fn subject(pattern: &str, text: &str) -> Option<String> {
    let (mut words, mut parts) = (text.split(' '), Vec::new());
    for expected in pattern.split(' ') {
        let word = words.next()?;
        match expected {
            "{}" => parts.push(word.trim_end_matches([':', ','])),
            "_" => {}
            _ if word == expected => {}
            _ => return None,
        }
    }
    Some(if parts.is_empty() { Problem::CLUSTER.to_owned() } else { parts.join("/") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_released_text_has_its_kind_and_subject() {
        let cases = "\
            even_voters cluster|only 2 controllers vote: if either fails
            even_voters cluster|4 controllers vote, which tolerates no more failures than 3
            controller_down c|controller c does not answer, and no other voter may fail
            controller_down c|controller c, a learner, does not answer: start it
            controller_disk_low c|controller c has 511M free on its disk: once
            controller_lagging c|controller c lacks 5001 entries of the log
            controller_clock_behind c|the cluster's time is 720 h ahead of the clock of controller c: that clock
            controller_timing c|the timing of controller c is too short: x
            no_hosts cluster|no host has joined: nothing can run
            host_suspect 7|host 7 in attic has been silent for some seconds; it
            host_docker_down pi1|host pi1 in attic has a Docker engine that does not answer
            host_disk_low pi1|host pi1 in attic has almost no disk space left: it
            host_ports_open pi1|host pi1 in attic lets anybody connect to its apps
            balancer_disconnected lb|balancer lb in attic is connected to no controller
            backup_overdue cluster|the last backup of the cluster is 50 h old
            backup_overdue cluster|the cluster has had no backup for 50 h
            certificate_expiring *.example.org|the certificate of *.example.org that browsers get expires at
            log_drain_failing logs|log drain logs takes no lines: a/b
            pool_provider_failing p|pool p has trouble with its provider: x
            pool_cannot_provision p|pool p gets no machine: x
            app_servos_missing host|host: 0 of 2 web servos are ready; x
            app_server_errors shop|shop: 10% of its answers in the last 5 minutes
            app_slow shop|shop: half of its answers in the last 5 minutes
            volume_full shop/data|shop: volume data uses 22M of 20M; delete
            volume_host_lost db|db: its volumes are on pi1, which is lost
            volume_blocks_drain db|db: its volumes cannot leave pi1: x
            snapshot_failed db|db: its last snapshot failed: x
            test_restore_failed db|db: the test restore of its last dump failed: x
            service_not_ready db|db: the service is not ready (starting); see
            app_waiting shop|shop: d8 of shop waits for room: 0 of 2 hosts fit
            app_waiting shop|shop: pool p is asked for a machine; x";
        for (expected, text) in cases.lines().map(|line| line.trim().split_once('|').unwrap()) {
            let alert = read(&format!("7/{text}")).unwrap();
            assert_eq!(format!("{} {}", alert.kind, alert.subject), expected, "{text}");
        }
    }
}
