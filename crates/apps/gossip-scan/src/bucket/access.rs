//! The endpoint and region of an S3-compatible store.

use super::BucketError;
use super::profile::{Profile, variable};
use serde::{Deserialize, Serialize};

/// The location of an S3-compatible store. Missing values come from the AWS environment variables and the profile.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// Whether the store lists the source in key order, if that has been checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sorted_listing: Option<bool>,
}

impl Access {
    /// Fills in this machine's settings, so that other machines use the same endpoint and region.
    pub fn resolve(&self) -> Result<Self, BucketError> {
        Ok(self.resolve_with(&Profile::selected()?))
    }

    pub(super) fn resolve_with(&self, profile: &Profile) -> Self {
        Self {
            endpoint: self.endpoint.clone().or_else(|| profile.endpoint("s3")),
            region: Some(self.region.clone().unwrap_or_else(|| region(profile))),
            sorted_listing: self.sorted_listing,
        }
    }
}

pub(super) fn region(profile: &Profile) -> String {
    let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
    region.unwrap_or_else(|| profile.get("region").unwrap_or("us-east-1").to_owned())
}

/// The regional AWS endpoint of a service, such as `s3`.
pub(super) fn aws_endpoint(service: &str, region: &str) -> String {
    format!("https://{service}.{region}.amazonaws.com{}", if region.starts_with("cn-") { ".cn" } else { "" })
}
