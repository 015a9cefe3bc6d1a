//! Calls about volumes, services and links.

use std::collections::BTreeMap;

use pontoon_api::Changed;
use pontoon_api::services::{ChangeLinks, CreateService, CreatedService, Service, ServiceUrl};
use pontoon_api::volumes::{AppData, Prune};
use pontoon_model::{AppName, Link, VolumeAction};
use reqwest::Method;

use super::{Call, Client, ClientError};

type Answer<T> = Result<T, ClientError>;

impl Client {
    pub async fn all_data(&self) -> Answer<Vec<AppData>> {
        self.fetch(Call::get("data".into())).await
    }

    pub async fn data(&self, app: &AppName) -> Answer<AppData> {
        self.fetch(Call::get(format!("apps/{app}/data"))).await
    }

    pub async fn start_volume_task(&self, app: &AppName, action: &VolumeAction) -> Answer<Changed> {
        self.change(Call::change(Method::POST, format!("apps/{app}/data/task")).json(action)).await
    }

    pub async fn cancel_volume_task(&self, app: &AppName) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("apps/{app}/data/task"))).await
    }

    pub async fn prune_volumes(&self, app: &AppName, prune: &Prune) -> Answer<Changed> {
        self.change(Call::change(Method::POST, format!("apps/{app}/data/prune")).json(prune)).await
    }

    pub async fn remove_volume(&self, app: &AppName, name: &str) -> Answer<Changed> {
        self.change(Call::change(Method::DELETE, format!("apps/{app}/volumes/{name}"))).await
    }

    pub async fn links(&self, app: &AppName) -> Answer<BTreeMap<String, Link>> {
        self.fetch(Call::get(format!("apps/{app}/links"))).await
    }

    pub async fn change_links(&self, app: &AppName, change: &ChangeLinks) -> Answer<Changed> {
        self.change(Call::change(Method::PATCH, format!("apps/{app}/links")).json(change)).await
    }

    pub async fn services(&self) -> Answer<Vec<Service>> {
        self.fetch(Call::get("services".into())).await
    }

    pub async fn create_service(&self, service: &CreateService) -> Answer<CreatedService> {
        self.fetch(Call::change(Method::POST, "services".into()).json(service)).await
    }

    pub async fn service_url(&self, service: &AppName) -> Answer<ServiceUrl> {
        self.fetch(Call::get(format!("apps/{service}/service-url"))).await
    }
}
