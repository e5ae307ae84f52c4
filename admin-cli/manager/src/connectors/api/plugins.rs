//! Custom plugins.

use millrace_aws::Call;
use millrace_aws::tags::Tags;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::connectors::plugin::{ContentType, Plugin};
use crate::connectors::service::Connectors;
use crate::error::Result;
use crate::resource::Meta;
use crate::rest::{self, time};
use crate::shape::shapes;
use crate::source::Source;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Create {
    name: String,
    description: Option<String>,
    content_type: ContentType,
    location: Location,
    #[serde(default)]
    tags: Tags,
}

shapes! {
    Location {
        s3_location: S3Location,
    }
    S3Location {
        bucket_arn: String,
        file_key: String,
        object_version: Option<String>,
    }
}

pub fn create(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let Create { name, description, content_type, location: Location { s3_location: at }, tags } = rest::input(call)?;
    let source = Source::new(&at.bucket_arn, &at.file_key, at.object_version.as_deref())?;
    let meta = Meta::new(&call.location, ("kafkaconnect", "custom-plugin"), name.clone(), tags)?;
    let plugin = Plugin { meta, description, content_type, source, installed: None, deleting: false };
    let output =
        json!({"customPluginArn": plugin.meta.arn, "customPluginState": plugin.state(), "name": name, "revision": 1});
    connectors.plugins.0.create(&name, plugin).map(|()| output)
}

pub fn describe(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    Ok(view(&connectors.plugins.0.find(call.label("arn"))?))
}

pub fn list(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    rest::list(&connectors.plugins.0, call, ("customPlugins", "namePrefix"), view)
}

pub fn delete(connectors: &Connectors, call: &mut Call) -> Result<Value> {
    let Meta { name, arn, .. } = connectors.plugins.0.find(call.label("arn"))?.meta;
    connectors.check_unused(&format!("custom plugin {name}"), |setup| {
        setup.plugins.iter().any(|plugin| plugin.custom_plugin.custom_plugin_arn == arn)
    })?;
    rest::change(&connectors.plugins.0, call, |plugin| {
        plugin.deleting = true;
        Ok(json!({"customPluginArn": arn, "customPluginState": plugin.state()}))
    })
}

fn view(plugin: &Plugin) -> Value {
    let (bucket_arn, file_key) = plugin.source.location();
    let installed = plugin.installed.as_ref();
    let object_version = if let Source::S3 { version, .. } = &plugin.source { version.clone() } else { None };
    let file = installed.and_then(|file| file.as_ref().ok());
    let failure = installed.and_then(|result| result.as_ref().err());

    json!({
        "creationTime": time(plugin.meta.created_ms),
        "customPluginArn": plugin.meta.arn,
        "customPluginState": plugin.state(),
        "description": plugin.description,
        "latestRevision": {
            "contentType": plugin.content_type,
            "creationTime": time(plugin.meta.created_ms),
            "description": plugin.description,
            "fileDescription": file.map(|file| json!({"fileMd5": file.md5, "fileSize": file.bytes})),
            "location": Location { s3_location: S3Location { bucket_arn, file_key, object_version } },
            "revision": 1,
        },
        "name": plugin.meta.name,
        "stateDescription": failure.map(|message| json!({"code": plugin.state(), "message": message})),
    })
}
