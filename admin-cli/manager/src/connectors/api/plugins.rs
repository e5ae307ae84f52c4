//! Custom plugins.

use millrace_aws::Call;
use millrace_aws_model::connect::{self, CustomPluginContentType};

use crate::connectors::plugin::{ContentType, Plugin};
use crate::connectors::service::Connectors;
use crate::error::Result;
use crate::resource::Meta;
use crate::rest::{self, time};
use crate::source::Source;

pub fn create(connectors: &Connectors, call: &mut Call) -> Result<connect::CreateCustomPluginResponse> {
    let connect::CreateCustomPluginRequest { name, description, content_type, location, tags } = rest::input(call)?;
    let content_type = match content_type {
        CustomPluginContentType::Jar => ContentType::Jar,
        CustomPluginContentType::Zip => ContentType::Zip,
    };

    let at = location.s3_location;
    let source = Source::new(&at.bucket_arn, &at.file_key, at.object_version.as_deref())?;
    let meta = Meta::new(&call.location, "kafkaconnect", "custom-plugin", name.clone(), tags.unwrap_or_default())?;
    let plugin = Plugin { meta, description, content_type, source, installed: None, deleting: false };
    connectors.plugins.0.create(&name, plugin.clone())?;

    call.name_resource(&plugin.meta.arn);
    Ok(connect::CreateCustomPluginResponse {
        custom_plugin_state: Some(plugin.state()),
        custom_plugin_arn: Some(plugin.meta.arn),
        name: Some(name),
        revision: Some(1),
    })
}

pub fn describe(connectors: &Connectors, call: &mut Call) -> Result<connect::DescribeCustomPluginResponse> {
    Ok(view(&connectors.plugins.0.find(call.label("arn"))?))
}

pub fn list(connectors: &Connectors, call: &mut Call) -> Result<connect::ListCustomPluginsResponse> {
    let page = rest::list(&connectors.plugins.0, call, "namePrefix", view)?;
    Ok(connect::ListCustomPluginsResponse { custom_plugins: Some(page.items), next_token: page.next_token })
}

pub fn delete(connectors: &Connectors, call: &mut Call) -> Result<connect::DeleteCustomPluginResponse> {
    let Meta { name, arn, .. } = connectors.plugins.0.find(call.label("arn"))?.meta;
    connectors.check_unused(&format!("custom plugin {name}"), |setup| {
        setup.plugins.iter().any(|plugin| plugin.custom_plugin.custom_plugin_arn == arn)
    })?;
    rest::change(&connectors.plugins.0, call, |plugin| {
        plugin.deleting = true;
        Ok(connect::DeleteCustomPluginResponse {
            custom_plugin_arn: Some(arn),
            custom_plugin_state: Some(plugin.state()),
        })
    })
}

fn view(plugin: &Plugin) -> connect::DescribeCustomPluginResponse {
    let (bucket_arn, file_key) = plugin.source.location();
    let installed = plugin.installed.as_ref();
    let object_version = if let Source::S3 { version, .. } = &plugin.source { version.clone() } else { None };
    let file = installed.and_then(|file| file.as_ref().ok());
    let failure = installed.and_then(|result| result.as_ref().err());

    let revision = connect::CustomPluginRevisionSummary {
        content_type: Some(match plugin.content_type {
            ContentType::Jar => CustomPluginContentType::Jar,
            ContentType::Zip => CustomPluginContentType::Zip,
        }),
        creation_time: Some(time(plugin.meta.created_ms)),
        description: plugin.description.clone(),
        file_description: file.map(|file| connect::CustomPluginFileDescription {
            file_md5: Some(file.md5.clone()),
            file_size: Some(file.bytes),
        }),
        location: Some(connect::CustomPluginLocation {
            s3_location: connect::S3Location { bucket_arn, file_key, object_version },
        }),
        revision: Some(1),
    };

    connect::DescribeCustomPluginResponse {
        creation_time: Some(time(plugin.meta.created_ms)),
        custom_plugin_arn: Some(plugin.meta.arn.clone()),
        custom_plugin_state: Some(plugin.state()),
        description: plugin.description.clone(),
        latest_revision: Some(revision),
        name: Some(plugin.meta.name.clone()),
        state_description: failure.map(|message| connect::StateDescription {
            code: Some(plugin.state().to_string()),
            message: Some(message.clone()),
        }),
    }
}
