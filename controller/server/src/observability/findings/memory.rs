//! Servos that are near their memory limit, or were killed at it.

use pontoon_api::apps::findings::Finding;
use pontoon_api::states::FindingCode;
use pontoon_model::{Servo, advice};

use super::{Case, finding};

const NEAR_PERCENT: u64 = 90;

pub(super) fn findings(case: &Case<'_>) -> Vec<Finding> {
    let has_limit = case.release().is_some_and(|release| !release.settings.container.has_no_memory_limit);
    case.servos().filter(|servo| has_limit && servo.limits_enforced).filter_map(|servo| of_servo(case, servo)).collect()
}

fn of_servo(case: &Case<'_>, servo: &Servo) -> Option<Finding> {
    let (Servo { id, process, .. }, limit) = (servo, servo.size.memory);
    let used = case.reports.iter().flat_map(|report| &report.usage.servos).find(|used| used.servo == *id);
    let evidence = match (&servo.last_exit, used.map(|used| used.memory.0 * 100 / limit.0.max(1))) {
        (Some(exit), _) if exit.is_out_of_memory() => format!("servo {id} {exit}"),
        (_, Some(percent @ NEAR_PERCENT..)) => format!("servo {id} uses {percent} % of its memory limit of {limit}"),
        _ => return None,
    };
    let more = crate::apps::problems::more_memory(case.state, servo);
    Some(finding(FindingCode::LowMemory, process.as_str(), evidence, advice!("Give it more with {}", more)))
}
