//! AlterClientQuotas (`ClientQuotaControlManager`). [`millrace_metadata::quota`] validates entities and values on
//! construction.

use millrace_metadata::features::{USERS_AND_QUOTAS, require};
use millrace_metadata::limits::{QUOTAS_MAX, RECORDS_PER_DECISION_MAX};
use millrace_metadata::quota::{ClientQuota, QuotaChange};
use millrace_metadata::{ApiError, Record};

use crate::Draft;
use crate::validation::limit_reached;

/// Updates each entity's limits. Unchanged limits generate no record.
pub(crate) fn alter(draft: &mut Draft, changes: &[QuotaChange]) -> Vec<Result<(), ApiError>> {
    let limits: usize = changes.iter().map(|change| change.limits.len()).sum();
    if limits > RECORDS_PER_DECISION_MAX {
        let why = format!("One request can change at most {RECORDS_PER_DECISION_MAX} quotas; split it.");
        return vec![Err(limit_reached(why)); changes.len()];
    }
    changes.iter().map(|change| change_one(draft, change)).collect()
}

pub(crate) fn change_one(draft: &mut Draft, change: &QuotaChange) -> Result<(), ApiError> {
    let known = draft.image().quotas().get(&change.entity).copied();
    let now = known.unwrap_or_default();
    let mut changed = change.limits.iter().filter(|(key, value)| now.get(*key) != *value).peekable();
    if changed.peek().is_none() {
        return Ok(());
    }

    require(draft.image(), USERS_AND_QUOTAS, "Client quotas")?;
    if known.is_none() && draft.image().quotas().len() >= QUOTAS_MAX {
        let why = format!("The limit of {QUOTAS_MAX} entities with quotas is reached; use default quotas.");
        return Err(limit_reached(why));
    }

    for (key, value) in changed {
        let quota = ClientQuota { entity: change.entity.clone(), key: *key, value: *value };
        draft.push(Record::ClientQuota(Box::new(quota)));
    }
    Ok(())
}
