//! The options that say which services of a compose file get an address.

use clap::Args;
use pontoon_model::{AddressChoices, PublicService};

#[derive(Debug, Default, Args)]
pub struct AddressArgs {
    /// For a compose file: your own host name for a service, by default for the one that visitors come to. The project
    /// keeps it; can be repeated
    #[arg(long, value_name = "[SERVICE[:PORT]=]HOST", value_parser = parse_domain)]
    pub domain: Vec<PublicService>,
    /// For a compose file: give a service, or a further port of one, an address from now on; can be repeated
    #[arg(long, value_name = "SERVICE[:PORT]")]
    pub public: Vec<PublicService>,
    /// For a compose file: give a service no address from now on, whatever the file says; can be repeated
    #[arg(long, value_name = "SERVICE", value_parser = parse_service)]
    pub private: Vec<String>,
}

impl AddressArgs {
    pub(crate) fn choices(&self) -> anyhow::Result<AddressChoices> {
        let public = Vec::from_iter(self.public.iter().chain(&self.domain).cloned());
        let choices = AddressChoices { public, private: self.private.iter().cloned().collect() };
        pontoon_source::compose::check_choices(&choices).map_err(|why| crate::error::Usage(why.to_string()))?;
        Ok(choices)
    }
}

fn parse_domain(text: &str) -> Result<PublicService, String> {
    let (service, host) = text.split_once('=').unwrap_or(("", text));
    format!("{service}={}", pontoon_api::traffic::typed_domain::parse(host)?).parse()
}

fn parse_service(text: &str) -> Result<String, String> {
    let choice: PublicService = text.parse()?;
    (choice.service == text).then_some(choice.service).ok_or_else(|| "give only the name of a service".to_owned())
}
