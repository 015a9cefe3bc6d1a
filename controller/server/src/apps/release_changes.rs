//! How a release differs from another one. Viewers read this, so it has names, and no values or commands.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::builds::runtimes;
use pontoon_model::Release;

pub(super) fn between(old: &Release, new: &Release) -> Vec<String> {
    let (before, after) = (&old.settings, &new.settings);
    let mut changes = Vec::from_iter(match (&before.commit, &after.commit) {
        (Some(from), Some(to)) if from.id != to.id => Some(format!("commit {} to {}", from.short(), to.short())),
        _ => (old.bundle != new.bundle).then(|| "another build".to_owned()),
    });
    let [from, to] = [old, new].map(|release| runtimes::label(&release.settings.builder_of(release.language)));
    changes.extend((from != to).then(|| format!("runtime {from} to {to}")));
    changes.extend(of_entries("variables", &old.env, &new.env));
    changes.extend(of_entries("default variables", &before.env, &after.env));
    changes.extend(of_entries("process types", &old.processes, &new.processes));
    changes.extend(of_entries("cron jobs", &before.jobs, &after.jobs));
    changes.extend(of_entries("volumes", &before.volumes, &after.volumes));
    changes.extend(of_entries("autoscaling rules", &before.autoscale, &after.autoscale));
    let [checked, checks] = [old, new].map(|one| (&one.health, one.settings.tcp_check, &one.settings.health_command));
    let others = [
        ("health check", checked != checks),
        ("placement", before.placement != after.placement),
        ("container settings", before.container != after.container),
    ];
    changes.extend(others.into_iter().filter(|(_, differs)| *differs).map(|(what, _)| format!("{what} changed")));
    changes
}

pub(super) fn of_entries<K: Ord + ToString, V: PartialEq>(
    what: &str,
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) -> Vec<String> {
    let mut names = BTreeMap::<_, Vec<_>>::new();
    for name in BTreeSet::from_iter(old.keys().chain(new.keys())) {
        let how = match (old.get(name), new.get(name)) {
            (old, new) if old == new => continue,
            (None, _) => "added",
            (_, None) => "removed",
            _ => "changed",
        };
        names.entry(how).or_default().push(name.to_string());
    }
    names.into_iter().map(|(how, names)| format!("{what} {how}: {}", pontoon_source::listed(&names))).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_names_of_what_differs_are_listed() {
        let (old, new) = ([("A", 1), ("B", 1), ("C", 1)].into(), [("B", 2), ("C", 1), ("D", 1)].into());
        let expected = ["variables added: D", "variables changed: B", "variables removed: A"];
        assert_eq!(super::of_entries("variables", &old, &new), expected);
    }
}
