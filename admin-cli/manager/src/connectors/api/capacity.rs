//! Converts between a connector's `Capacity` and its setup.

use millrace_aws_model::connect::{self, Capacity};

use crate::connectors::spec::{AutoScaling, Setup};
use crate::error::{Error, Result, ensure};

/// MSK Connect's defaults.
const SCALE_IN_CPU_PERCENT: i64 = 20;
const SCALE_OUT_CPU_PERCENT: i64 = 80;

pub fn apply(capacity: Capacity, setup: &mut Setup) -> Result<()> {
    match (capacity.provisioned_capacity, capacity.auto_scaling) {
        (Some(provisioned), None) => {
            setup.auto_scaling = None;
            setup.set_capacity(provisioned.worker_count, provisioned.mcu_count)
        }
        (None, Some(scaling)) => {
            ensure!(scaling.min_worker_count <= scaling.max_worker_count, "MinWorkerCount exceeds MaxWorkerCount");
            let scale_in = scaling.scale_in_policy.and_then(|policy| policy.cpu_utilization_percentage);
            let scale_out = scaling.scale_out_policy.and_then(|policy| policy.cpu_utilization_percentage);

            setup.auto_scaling = Some(AutoScaling {
                max_workers: scaling.max_worker_count,
                max_tasks: scaling.max_autoscaling_task_count,
                scale_in_cpu_percent: scale_in.unwrap_or(SCALE_IN_CPU_PERCENT),
                scale_out_cpu_percent: scale_out.unwrap_or(SCALE_OUT_CPU_PERCENT),
            });
            setup.set_capacity(scaling.min_worker_count, Some(scaling.mcu_count))
        }
        _ => Err(Error::Invalid("Capacity needs either ProvisionedCapacity or AutoScaling".into())),
    }
}

pub fn view(setup: &Setup) -> Capacity {
    let mcu_count = setup.worker.mcu_count;
    let Some(scaling) = setup.auto_scaling else {
        let provisioned = connect::ProvisionedCapacity { mcu_count: Some(mcu_count), worker_count: setup.worker_count };
        return Capacity { provisioned_capacity: Some(provisioned), auto_scaling: None };
    };

    let auto_scaling = connect::AutoScaling {
        max_worker_count: scaling.max_workers,
        mcu_count,
        min_worker_count: setup.worker_count,
        scale_in_policy: Some(connect::ScaleInPolicy {
            cpu_utilization_percentage: Some(scaling.scale_in_cpu_percent),
        }),
        scale_out_policy: Some(connect::ScaleOutPolicy {
            cpu_utilization_percentage: Some(scaling.scale_out_cpu_percent),
        }),
        max_autoscaling_task_count: scaling.max_tasks,
    };
    Capacity { provisioned_capacity: None, auto_scaling: Some(auto_scaling) }
}
