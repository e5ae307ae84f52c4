//! PutMetricData as a form.
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;

fn seed_corpus() {
    let member = "MetricData.member.1";
    let datum = format!("{member}.MetricName=m&{member}.Values.member.1=1e3&{member}.Dimensions.member.1.Name=a+%41");
    seeds::write(vec![
        format!("Action=PutMetricData&Namespace=n&{datum}&{member}.Dimensions.member.1.Value=b").into_bytes(),
    ]);
}

fuzz_target!(init: seed_corpus(), |body: &[u8]| drop(millrace_cloudwatch::form::decode(body)));
