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
/// Of the root disk, in GiB. Images come with 8, which a few releases fill.
const DISK: u32 = 30;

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
#[serde(rename_all = "camelCase")]
struct Images {
    #[serde(default)]
    images_set: Items<Image>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Image {
    architecture: String,
    root_device_name: Option<String>,
    #[serde(default)]
    block_device_mapping: Items<Device>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Device {
    device_name: String,
    ebs: Option<Disk>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Disk {
    volume_size: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Types {
    #[serde(default)]
    instance_type_set: Items<Type>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Type {
    processor_info: Processor,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Processor {
    supported_architectures: Items<String>,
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
    let (why, code) = match quick_xml::de::from_str::<Refused>(&text) {
        Ok(Refused { errors: Errors { error } }) => (format!("{}: {}", error.code, error.message), error.code),
        Err(_) => (format!("it answered {status}"), String::new()),
    };
    Err(match code.as_str() {
        "InsufficientInstanceCapacity" | "InsufficientCapacity" => ProviderError::SoldOut(why),
        "UnauthorizedOperation" => ProviderError::Forbidden(why),
        _ if status.is_server_error() => ProviderError::Unclear(why),
        "InvalidInstanceID.NotFound" => ProviderError::UnknownMachine(why),
        _ => ProviderError::Refused(why),
    })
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

async fn image(machines: &Machines<'_>) -> Result<Image, ProviderError> {
    let template = &machines.pool.settings.template;
    let found: Images = call(machines, "DescribeImages", &[parameter("ImageId.1", &*template.image)]).await?;
    let missing = || {
        ProviderError::Refused(format!("{} has no image {}; each region has its own", template.region, template.image))
    };
    found.images_set.item.into_iter().next().ok_or_else(missing)
}

impl Image {
    /// Its name, and its size in GiB.
    fn root_disk(&self) -> Option<(&str, u32)> {
        let root = self
            .block_device_mapping
            .item
            .iter()
            .find(|one| Some(&one.device_name) == self.root_device_name.as_ref())?;
        Some((&root.device_name, root.ebs.as_ref()?.volume_size.unwrap_or_default()))
    }
}

pub(super) async fn is_arm(machines: &Machines<'_>) -> Result<bool, ProviderError> {
    let (template, image) = (&machines.pool.settings.template, image(machines).await?);
    disk(machines, Some(&image))?;
    let found: Types = call(machines, "DescribeInstanceTypes", &[parameter("InstanceType.1", &*template.kind)]).await?;
    let mut runs = found.instance_type_set.item.iter().flat_map(|one| &one.processor_info.supported_architectures.item);
    match runs.any(|one| *one == image.architecture) {
        true => Ok(image.architecture == "arm64"),
        false => Err(ProviderError::Refused(format!(
            "{} has no type {} for the image's architecture, {}",
            template.region, template.kind, image.architecture
        ))),
    }
}

/// `image` is `None` if the key may not read it.
fn disk(machines: &Machines<'_>, image: Option<&Image>) -> Result<Vec<(String, String)>, ProviderError> {
    let chosen = machines.option("disk").and_then(|size| size.parse::<u32>().ok());
    let (name, size) = match (image.and_then(Image::root_disk), chosen) {
        (None, None) => return Ok(Vec::new()),
        (Some((name, least)), None) => (name, DISK.max(least)),
        (Some((name, least)), Some(size)) if size >= least => (name, size),
        (Some((_, least)), _) => {
            return Err(ProviderError::Refused(format!("the image needs a disk of at least {least} GiB")));
        }
        (None, _) => {
            return Err(ProviderError::Refused(
                "the option disk needs an image on EBS, and the permission ec2:DescribeImages".into(),
            ));
        }
    };
    Ok(vec![
        parameter("BlockDeviceMapping.1.DeviceName", name),
        parameter("BlockDeviceMapping.1.Ebs.VolumeSize", size.to_string()),
    ])
}

/// A public address is a setting of the interface, which must then have the subnet and the group, too.
fn network(machines: &Machines<'_>) -> Vec<(String, String)> {
    let (mut all, mut prefix) = (Vec::new(), "");
    if let Some(is_public) = machines.option("public_ip") {
        prefix = "NetworkInterface.1.";
        all.extend([
            parameter(format!("{prefix}DeviceIndex"), "0"),
            parameter(format!("{prefix}AssociatePublicIpAddress"), is_public),
        ]);
    }
    for (option, name) in [("subnet", "SubnetId"), ("security_group", "SecurityGroupId.1")] {
        all.extend(machines.option(option).map(|value| parameter(format!("{prefix}{name}"), value)));
    }
    all
}

pub(super) async fn create(machines: &Machines<'_>, name: &HostName, script: &str) -> Result<String, ProviderError> {
    let template = &machines.pool.settings.template;
    let mut parameters = vec![
        parameter("ImageId", &*template.image),
        parameter("InstanceType", &*template.kind),
        parameter("MinCount", "1"),
        parameter("MaxCount", "1"),
        parameter("UserData", BASE64.encode(script.as_bytes())),
        parameter("TagSpecification.1.ResourceType", "instance"),
        parameter("TagSpecification.1.Tag.1.Key", "Name"),
        parameter("TagSpecification.1.Tag.1.Value", name.as_str()),
        parameter("TagSpecification.1.Tag.2.Key", TAG),
        parameter("TagSpecification.1.Tag.2.Value", machines.tag()),
    ];
    let image = match image(machines).await {
        Err(ProviderError::Forbidden(_)) => None,
        image => Some(image?),
    };
    parameters.extend(disk(machines, image.as_ref())?.into_iter().chain(network(machines)));
    parameters.extend(machines.option("key").map(|key| parameter("KeyName", key)));
    // EC2 remembers a token also after an error, and then refuses it with other parameters. Each try has a script with new tokens.
    parameters.push(parameter("ClientToken", Digest::of(form("", &parameters).as_bytes()).to_string()));
    let made: Reservation = call(machines, "RunInstances", &parameters).await?;
    let instance = made.instances_set.item.into_iter().next();
    instance.map(|instance| instance.instance_id).ok_or_else(|| ProviderError::Unclear("it returned no machine".into()))
}

pub(super) async fn end(machines: &Machines<'_>, id: &str) -> Result<(), ProviderError> {
    let ended = call::<serde::de::IgnoredAny>(machines, "TerminateInstances", &[parameter("InstanceId.1", id)]).await;
    match ended {
        Err(ProviderError::UnknownMachine(_)) => Ok(()),
        ended => ended.map(drop),
    }
}
