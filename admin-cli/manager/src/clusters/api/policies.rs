//! A cluster's resource policy.

use millrace_aws::{Call, Empty, resource_policy};
use millrace_aws_model::msk;

use crate::clusters::record::Policy;
use crate::clusters::service::Clusters;
use crate::error::{Error, Result, ensure};
use crate::resource::new_version;
use crate::rest;

pub fn put(clusters: &Clusters, call: &mut Call) -> Result<msk::PutClusterPolicyResponse> {
    let input: msk::PutClusterPolicyRequest = rest::input(call)?;
    resource_policy::check(&input.policy).map_err(|error| Error::Invalid(error.message))?;

    rest::change(&clusters.store, call, |cluster| {
        let current = cluster.policy.as_ref().map(|policy| &policy.version);
        let expected = input.current_version.as_ref().filter(|version| !version.is_empty());
        ensure!(expected.is_none() || expected == current, "CurrentVersion is out of date; get the policy again");

        let policy = cluster.policy.insert(Policy { text: input.policy, version: new_version() });
        Ok(msk::PutClusterPolicyResponse { current_version: Some(policy.version.clone()) })
    })
}

pub fn get(clusters: &Clusters, call: &mut Call) -> Result<msk::GetClusterPolicyResponse> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let policy =
        cluster.policy.ok_or_else(|| Error::NotFound(format!("cluster {} has no policy", cluster.meta.name)))?;
    Ok(msk::GetClusterPolicyResponse { current_version: Some(policy.version), policy: Some(policy.text) })
}

pub fn delete(clusters: &Clusters, call: &mut Call) -> Result<Empty> {
    rest::change(&clusters.store, call, |cluster| {
        cluster.policy = None;
        Ok(Empty {})
    })
}
