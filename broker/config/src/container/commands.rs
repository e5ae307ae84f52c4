//! The variables of wurstmeister's image that hold a shell command, whose output becomes a value.

use std::process::{Command, Stdio};

use millrace_metadata::text::decode;

use super::Variables;

pub(super) fn substitute(variables: &mut Variables) -> Result<(), String> {
    for (command, target) in [("BROKER_ID_COMMAND", "KAFKA_BROKER_ID"), ("RACK_COMMAND", "KAFKA_BROKER_RACK")] {
        if variables.get(target).is_none_or(String::is_empty) {
            variables.extend(output(variables, command)?.map(|value| (target.to_owned(), value)));
        }
    }

    replace(variables, "PORT_COMMAND")?;
    let host = replace(variables, "HOSTNAME_COMMAND")?;
    if !variables.contains_key("KAFKA_LISTENERS")
        && let Some(host) = host
    {
        variables.entry("KAFKA_ADVERTISED_HOST_NAME".to_owned()).or_insert(host);
    }
    Ok(())
}

/// Replaces `_{NAME}` in the `KAFKA_…` variables with the output of the command in the variable `NAME`, and returns it.
fn replace(variables: &mut Variables, name: &str) -> Result<Option<String>, String> {
    let found = output(variables, name)?;
    let placeholder = format!("_{{{name}}}");
    for (variable, value) in variables {
        if variable.starts_with("KAFKA_") && value.contains(&placeholder) {
            let found = found.as_ref().ok_or_else(|| format!("{variable} contains {placeholder}; set {name}"))?;
            *value = value.replace(&placeholder, found);
        }
    }
    Ok(found)
}

/// `None` if the variable is not set.
fn output(variables: &Variables, name: &str) -> Result<Option<String>, String> {
    let Some(command) = variables.get(name).filter(|command| !command.is_empty()) else { return Ok(None) };
    let done = Command::new("bash").args(["-c", command]).envs(variables).stderr(Stdio::inherit()).output();
    let done = done.map_err(|error| format!("{name} cannot be run: {error}"))?;
    let text = decode(&done.stdout).trim().to_owned();
    if !done.status.success() || text.is_empty() {
        let what = if done.status.success() { "printed nothing".to_owned() } else { done.status.to_string() };
        return Err(format!(
            "{name} failed ({what}); the image has bash, BusyBox and wget, but neither curl nor docker"
        ));
    }
    Ok(Some(text))
}
