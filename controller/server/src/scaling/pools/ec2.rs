//! Instances of Amazon EC2, and of clouds with the same API.

use data_encoding::BASE64;
use jiff::Timestamp;
use pontoon_model::{Digest, HostName};
use reqwest::Url;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::signature::Signing;
use super::{Listed, Machines, ProviderError, send};

const VERSION: &str = "2016-11-15";
const FORM: &str = "application/x-www-form-urlencoded; charset=utf-8";
/// The tag of our machines, beside `Name`.
const TAG: &str = "pontoon";
/// Machines that exist or will; ended ones are listed for an hour.
const STATES: [&str; 4] = ["pending", "running", "stopping", "stopped"];

#[derive(Deserialize)]
struct Items<T> {
    #[serde(default = "Vec::new")]
    item: Vec<T>,
}

impl<T> Default for Items<T> {
    fn default() -> Self {
        Self { item: Vec::new() }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Described {
    #[serde(default)]
    reservation_set: Items<Reservation>,
    next_token: Option<String>,
}

/// Also the answer to `RunInstances`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Reservation {
    #[serde(default)]
    instances_set: Items<Instance>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Instance {
    instance_id: String,
    #[serde(default)]
    tag_set: Items<Tag>,
}

#[derive(Deserialize)]
struct Tag {
    key: String,
    #[serde(default)]
    value: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Refused {
    errors: Errors,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Errors {
    error: Reason,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Reason {
    code: String,
    message: String,
}

fn form(action: &str, parameters: &[(String, String)]) -> String {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair("Action", action).append_pair("Version", VERSION).extend_pairs(parameters);
    form.finish()
}

async fn call<T: DeserializeOwned>(
    machines: &Machines<'_>,
    action: &str,
    parameters: &[(String, String)],
) -> Result<T, ProviderError> {
    let settings = &machines.pool.settings;
    let region = &settings.template.region;
    let refused = |why: &str| ProviderError::Refused(why.to_owned());
    let endpoint = machines.endpoint(&format!("https://ec2.{region}.amazonaws.com"));
    let url = Url::parse(&endpoint).map_err(|_| refused("the endpoint is not a URL"))?;
    let host = match (url.host_str(), url.port()) {
        (Some(host), Some(port)) => format!("{host}:{port}"),
        (Some(host), None) => host.to_owned(),
        (None, _) => return Err(refused("the endpoint names no host")),
    };
    let (body, time) = (form(action, parameters), Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string());
    let signing = Signing {
        access_key: settings.account.as_deref().unwrap_or_default(),
        secret_key: machines.secret,
        region,
        service: "ec2",
        time: &time,
    };
    let mut headers = vec![("content-type", FORM), ("host", &host), ("x-amz-date", &time)];
    headers.extend(machines.session_token.map(|token| ("x-amz-security-token", token)));
    let request = machines.client.post(url).header("authorization", signing.authorization(&headers, &body));
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let (status, text) = send(request.body(body)).await?;
    if status.is_success() {
        return quick_xml::de::from_str(&text)
            .map_err(|error| ProviderError::Unclear(format!("its response cannot be parsed: {error}")));
    }
    let why = match quick_xml::de::from_str::<Refused>(&text) {
        Ok(Refused { errors: Errors { error } }) => format!("{}: {}", error.code, error.message),
        Err(_) => format!("it answered {status}"),
    };
    Err(if status.is_server_error() { ProviderError::Unclear(why) } else { ProviderError::Refused(why) })
}

fn parameter(name: impl Into<String>, value: impl Into<String>) -> (String, String) {
    (name.into(), value.into())
}

pub(super) async fn list(machines: &Machines<'_>) -> Result<Vec<Listed>, ProviderError> {
    let (mut found, mut next): (Vec<Listed>, Option<String>) = (Vec::new(), None);
    loop {
        let mut parameters = vec![
            parameter("Filter.1.Name", format!("tag:{TAG}")),
            parameter("Filter.1.Value.1", machines.tag()),
            parameter("Filter.2.Name", "instance-state-name"),
            parameter("MaxResults", "1000"),
        ];
        parameters.extend((1..).zip(STATES).map(|(at, state)| parameter(format!("Filter.2.Value.{at}"), state)));
        parameters.extend(next.take().map(|token| parameter("NextToken", token)));
        let answer: Described = call(machines, "DescribeInstances", &parameters).await?;
        let instances = answer.reservation_set.item.into_iter().flat_map(|reservation| reservation.instances_set.item);
        found.extend(instances.map(|instance| {
            let name = instance.tag_set.item.into_iter().find(|tag| tag.key == "Name");
            Listed { id: instance.instance_id, name: name.map(|tag| tag.value).unwrap_or_default() }
        }));
        next = answer.next_token.filter(|token| !token.is_empty());
        if next.is_none() {
            return Ok(found);
        }
    }
}

/// With the same token, a repeated request makes no second machine. Other clusters in the account may use the same names.
pub(super) async fn create(machines: &Machines<'_>, name: &HostName, script: &str) -> Result<String, ProviderError> {
    let template = &machines.pool.settings.template;
    let mut parameters = vec![
        parameter("ImageId", &*template.image),
        parameter("InstanceType", &*template.kind),
        parameter("MinCount", "1"),
        parameter("MaxCount", "1"),
        parameter("ClientToken", Digest::of(format!("{}:{name}", machines.tag()).as_bytes()).to_string()),
        parameter("UserData", BASE64.encode(script.as_bytes())),
        parameter("TagSpecification.1.ResourceType", "instance"),
        parameter("TagSpecification.1.Tag.1.Key", "Name"),
        parameter("TagSpecification.1.Tag.1.Value", name.as_str()),
        parameter("TagSpecification.1.Tag.2.Key", TAG),
        parameter("TagSpecification.1.Tag.2.Value", machines.tag()),
    ];
    let options = [("subnet", "SubnetId"), ("security_group", "SecurityGroupId.1"), ("key", "KeyName")];
    let options = options.iter().filter_map(|(option, name)| Some(parameter(*name, machines.option(option)?)));
    parameters.extend(options);
    let made: Reservation = call(machines, "RunInstances", &parameters).await?;
    let instance = made.instances_set.item.into_iter().next();
    instance.map(|instance| instance.instance_id).ok_or_else(|| ProviderError::Unclear("it returned no machine".into()))
}

pub(super) async fn end(machines: &Machines<'_>, id: &str) -> Result<(), ProviderError> {
    let ended = call::<serde::de::IgnoredAny>(machines, "TerminateInstances", &[parameter("InstanceId.1", id)]).await;
    match ended {
        Err(ProviderError::Refused(why)) if why.starts_with("InvalidInstanceID.NotFound") => Ok(()),
        ended => ended.map(drop),
    }
}
