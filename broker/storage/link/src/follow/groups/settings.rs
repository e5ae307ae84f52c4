//! Follows the settings of the source's groups. A value that was set on this cluster stays.

use std::collections::BTreeSet;

use millrace_metadata::{ConfigResource, Image, ResourceKind};

use crate::documents;
use crate::error::LinkError;
use crate::findings::Findings;
use crate::follow::missing::is_source_lost;
use crate::follow::pass::Pass;
use crate::known_groups::KnownGroups;
use crate::origins::{self, NOT_RETURNED, OWNED_SETTINGS, OwnedSettings, setting_item};
use crate::source::group_settings;

pub(crate) async fn follow(pass: Pass<'_>, known: &KnownGroups) -> Result<Findings, LinkError> {
    let cx = pass.cx;
    let mut findings = Findings::default();
    let mut owned: OwnedSettings = documents::read(pass.image, &cx.link, OWNED_SETTINGS)?;
    let groups = owned.keys().chain(pass.groups.groups.keys()).cloned().collect();
    let (source, origins) =
        group_settings::read(pass.snapshot, pass.image, &cx.settings, groups, &mut findings).await?;

    let items = source.iter().flat_map(|(group, values)| values.keys().map(|key| setting_item(group, key))).collect();
    let own = origins.remember_own(&*cx.host, &cx.link, origins::SETTINGS, items).await?;

    let has_lost_all = is_source_lost(cx, pass.image, pass.snapshot)?;
    let mut outdated = BTreeSet::new();
    let mut changes = Vec::new();
    for (group, values) in source.iter().filter(|(group, _)| !known.moved.contains_key(*group)) {
        let before = owned.remove(group).unwrap_or_default();
        let keeps_values = has_lost_all || known.last_copied.contains_key(group);

        for key in values.keys().chain(before.keys()).collect::<BTreeSet<_>>() {
            let here = current(pass.image, group, key);
            let wanted = values.get(key).or(here.filter(|_| keeps_values));

            if here.is_some_and(|here| before.get(key).is_none_or(|values| !values.contains(here))) {
                if wanted.is_some() && wanted != here {
                    let what = format!("{key} is not copied, because it has another value here");
                    findings.warning(group, what, "Delete the group's setting here to follow the source.");
                }
            } else if here.is_none() && own.contains(&setting_item(group, key)) {
                findings.warning(group, format!("{key} is {NOT_RETURNED}"), "Set it here, or delete it at the source.");
            } else if here.or(wanted).is_some() {
                owned
                    .entry(group.clone())
                    .or_default()
                    .insert(key.clone(), here.into_iter().chain(wanted).cloned().collect());
                outdated.extend((!values.contains_key(key)).then(|| setting_item(group, key)));
                changes.extend((wanted != here).then(|| (group, key.clone(), wanted)));
            }
        }
    }

    if changes.iter().any(|(.., value)| value.is_none()) && !pass.snapshot.is_current().await? {
        changes.retain(|(.., value)| value.is_some());
    }
    origins.store(&*cx.host, &cx.link, origins::SETTINGS, outdated).await?;
    documents::update(&*cx.host, &cx.link, OWNED_SETTINGS, |stored| *stored = owned).await?;

    for (group, key, value) in changes {
        if let Err(error) = cx.local.alter_group_setting(group, &key, value.map(String::as_str)).await {
            let remedy = "Change this cluster's limits, or add the setting to the link's config.properties.exclude.";
            findings.problem(group, format!("{key} is not copied: {error}"), remedy);
        }
    }
    Ok(findings)
}

fn current<'a>(image: &'a Image, group: &str, key: &str) -> Option<&'a String> {
    image.config(&ConfigResource::new(ResourceKind::Group, group))?.get(key)
}
