//! Checks a pool's template with its provider before it is saved, as its first machine may only be needed weeks later.

use std::time::Duration;

use pontoon_core::State;
use pontoon_model::{MachineTemplate, Provider};

use super::{Machines, ProviderError};
use crate::rest::error::{ApiError, ApiResult};

const TIMEOUT: Duration = Duration::from_secs(15);
const IS_ARM: bool = cfg!(target_arch = "aarch64");

/// Returns warnings.
pub(super) async fn with_provider(machines: &Machines<'_>) -> ApiResult<Vec<String>> {
    let late = |_| Err(ProviderError::Unclear(format!("it has not answered within {} s", TIMEOUT.as_secs())));
    match tokio::time::timeout(TIMEOUT, machines.is_arm()).await.unwrap_or_else(late) {
        Ok(IS_ARM) => Ok(Vec::new()),
        Ok(_) => Err(ApiError::invalid(format!(
            "machines get their program from the controllers, which are {}; choose a type and an image of that architecture",
            std::env::consts::ARCH
        ))),
        // Earlier versions did not need these permissions.
        Err(ProviderError::Forbidden(why)) => Ok(vec![format!(
            "the type, the image and the region were not checked, because the key may not read them: {why}"
        )]),
        Err(ProviderError::Unclear(why)) => {
            Err(ApiError::conflict(format!("the provider could not be asked: {why}; try again")))
        }
        Err(error) => Err(ApiError::invalid(format!(
            "the pool was not saved, because the check with its provider failed: {error}"
        ))),
    }
}

/// What the provider would accept, and its user may not expect.
pub(super) fn warnings(state: &State, template: &MachineTemplate) -> Vec<String> {
    let (mut found, site) = (Vec::new(), &template.site);
    if state.balancers().all(|balancer| balancer.site != *site) {
        let address = match template.provider {
            Provider::Ec2 => {
                "private addresses, which needs a route into their VPC and a security group that allows it"
            }
            _ => "addresses, in plain text",
        };
        found.push(format!(
            "there is no balancer in {site}, so those of other sites connect to ports 20000 to 29999 at the machines' {address}"
        ));
    }
    if template.provider == Provider::DigitalOcean && !template.options.contains_key("ssh_key") {
        found.push("without the option ssh_key, DigitalOcean mails a root password for each machine".into());
    }
    found
}
