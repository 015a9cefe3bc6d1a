//! JSON schemas of types that serialize themselves, for the description of the API.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::labels::Labels;
use crate::{
    AddressRange, AppName, BalancerName, ControllerName, Destination, Digest, HostName, ProcessName, ProjectName,
    Scope, SettingKey, SiteName,
};

macro_rules! texts {
    ($($name:ident: $schema:tt;)*) => {$(
        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    )*};
}

texts! {
    AppName: { "type": "string", "pattern": "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$", "maxLength": AppName::MAX_LEN };
    ProcessName: { "type": "string", "pattern": "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$", "maxLength": ProcessName::MAX_LEN };
    ProjectName: { "type": "string", "pattern": "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$", "maxLength": ProjectName::MAX_LEN };
    HostName: { "type": "string", "pattern": "^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$", "maxLength": HostName::MAX_LEN };
    SiteName: { "type": "string", "pattern": "^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$", "maxLength": SiteName::MAX_LEN };
    BalancerName: { "type": "string", "pattern": "^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$", "maxLength": BalancerName::MAX_LEN };
    ControllerName: { "type": "string", "pattern": "^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$", "maxLength": ControllerName::MAX_LEN };
    Digest: { "type": "string", "pattern": "^[0-9a-f]{64}$", "description": "A SHA-256 hash." };
    Scope: { "type": "string", "pattern": "^(admin|read|(deploy|deploy-only|project):.+)$" };
    AddressRange: { "type": "string", "description": "An IP address, or a network as in `10.0.0.0/8`." };
    Destination: { "type": "string", "description": "An IPv4 address, a network or `host`, with or without `:PORT`." };
    SettingKey: { "type": "string", "description": "`start`, `build`, `release`, `port`, `health` or `volume.NAME`." };
    Labels: { "type": "object", "additionalProperties": { "type": "string" } };
}
