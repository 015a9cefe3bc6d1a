//! Refuses choices of addresses that contradict each other, of which only the last would count.

use anyhow::ensure;
use pontoon_model::AddressChoices;

pub fn check_choices(AddressChoices { public, private }: &AddressChoices) -> anyhow::Result<()> {
    for (at, choice) in public.iter().enumerate() {
        ensure!(!private.contains(&choice.service), "{} cannot be both public and private; choose one", choice.service);
        let Some(host) = &choice.host else { continue };
        for earlier in public[..at].iter().filter(|earlier| earlier.host.is_some() && *earlier != choice) {
            ensure!(
                earlier.host != choice.host,
                "{host} is chosen twice; give it to the service at its top, and those that share a host name with \
                 that one in the file follow"
            );
            ensure!(
                (&earlier.service, earlier.port) != (&choice.service, choice.port),
                "{host} would replace the other host name for that service; add it with `pontoon domain create`"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_choice_silently_replaces_another() {
        let check = |public: &[&str], private: &[&str]| {
            let public = public.iter().map(|text| text.parse().unwrap()).collect();
            let choices = AddressChoices { public, private: private.iter().map(|name| name.to_string()).collect() };
            check_choices(&choices).err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!(check(&["web", "web=a.io", "web=a.io", "web:81=b.io"], &["db"]), "");
        assert!(check(&["web"], &["web"]).contains("both public and private"));
        assert!(check(&["web=a.io", "api=a.io"], &[]).contains("chosen twice"));
        assert!(check(&["web=a.io", "web=b.io"], &[]).contains("would replace"));
    }
}
