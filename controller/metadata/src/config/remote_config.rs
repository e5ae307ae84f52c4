//! The tiered storage settings of one topic (`LogConfig.RemoteLogConfig`).

/// The value of a `local.retention.*` setting that stands for the total retention.
const AS_TOTAL: i64 = -2;
const UNLIMITED: i64 = -1;

/// How much of a log stays. A negative value sets no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    pub ms: i64,
    pub bytes: i64,
}

impl Retention {
    pub const UNLIMITED: Retention = Retention { ms: UNLIMITED, bytes: UNLIMITED };

    pub fn is_unlimited(self) -> bool {
        self.ms < 0 && self.bytes < 0
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteConfig {
    pub is_enabled: bool,
    pub is_copy_disabled: bool,
    pub deletes_on_disable: bool,
    /// −2 stands for the total retention.
    pub local_retention: Retention,
    /// −1 stands for the local retention.
    pub copy_lag: Retention,
}

impl Default for RemoteConfig {
    fn default() -> RemoteConfig {
        RemoteConfig {
            is_enabled: false,
            is_copy_disabled: false,
            deletes_on_disable: false,
            local_retention: Retention { ms: AS_TOTAL, bytes: AS_TOTAL },
            copy_lag: Retention { ms: 0, bytes: UNLIMITED },
        }
    }
}

impl RemoteConfig {
    /// What stays on the disks of a topic whose total retention is `total`.
    pub fn local_retention(&self, total: Retention) -> Retention {
        if !self.is_enabled || self.is_copy_disabled {
            return total;
        }

        Retention {
            ms: if self.local_retention.ms == AS_TOTAL { total.ms } else { self.local_retention.ms },
            bytes: if self.local_retention.bytes == AS_TOTAL { total.bytes } else { self.local_retention.bytes },
        }
    }

    /// The newest part of the log, which is not uploaded yet. `None` if uploads do not wait.
    pub fn copy_lag(&self, total: Retention) -> Option<Retention> {
        let local = self.local_retention(total);
        let lag = Retention {
            ms: if self.copy_lag.ms < 0 { local.ms } else { self.copy_lag.ms },
            bytes: if self.copy_lag.bytes < 0 { local.bytes } else { self.copy_lag.bytes },
        };

        if self.is_enabled && lag.ms != 0 && lag.bytes != 0 && !lag.is_unlimited() { Some(lag) } else { None }
    }

    /// Validates the settings against the total retention (`LogConfig.validateTopicLogConfigValues`).
    pub(super) fn check(&self, total: Retention) -> Result<(), String> {
        if !self.is_enabled {
            return Ok(());
        }

        let limits = [
            ("ms", total.ms, self.local_retention.ms, self.copy_lag.ms),
            ("bytes", total.bytes, self.local_retention.bytes, self.copy_lag.bytes),
        ];
        for (unit, total, local, lag) in limits {
            let effective = if local == AS_TOTAL { total } else { local };
            if total >= 0 && (effective == UNLIMITED || effective > total) {
                return Err(format!("local.retention.{unit} ({local}) must not exceed retention.{unit} ({total})"));
            }
            if self.is_copy_disabled && effective != total {
                return Err(format!(
                    "with remote.log.copy.disable=true, local.retention.{unit} ({local}) must be -2 or equal to retention.{unit} ({total})"
                ));
            }
            if effective >= 0 && lag > effective {
                return Err(format!(
                    "remote.copy.lag.{unit} ({lag}) must not exceed the local retention of {effective} {unit}"
                ));
            }
        }
        Ok(())
    }
}
