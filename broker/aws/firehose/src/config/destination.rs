//! A destination in the form of AWS's API: created from a request, merged with an update, and described.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::model;
use crate::shape::{Invalid, Shape};

/// The only destination of a delivery stream.
pub const DESTINATION_ID: &str = "destinationId-000000000001";
const SECRETS: [&str; 3] = ["AccessKey", "HECToken", "Password"];
const URLS: [&str; 3] = ["Url", "HECEndpoint", "ClusterEndpoint"];
/// JSON pointers to the URLs, whose query may hold a secret.
const URL_POINTERS: [&str; 3] = ["/EndpointConfiguration/Url", "/HECEndpoint", "/ClusterEndpoint"];
const MASKED_QUERY: &str = "?********";
/// JSON pointers to each secret, and to the address that it is sent to.
const RECIPIENTS: [(&str, &str); 3] = [
    ("/EndpointConfiguration/AccessKey", "/EndpointConfiguration/Url"),
    ("/HECToken", "/HECEndpoint"),
    ("/Password", "/ClusterJDBCURL"),
];
/// An update changes only the given members of these. It replaces any other structure.
const MERGED: [&str; 5] = [
    "S3Configuration",
    "S3BackupConfiguration",
    "BufferingHints",
    "EndpointConfiguration",
    "DataFormatConversionConfiguration",
];
/// The default `SizeInMBs` with format conversion or dynamic partitioning.
const LARGE_BUFFER_MIB: u64 = 128;

/// The names are stored, and begin the names of the API's members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    ExtendedS3,
    Redshift,
    Elasticsearch,
    Amazonopensearchservice,
    Splunk,
    HttpEndpoint,
}

/// `None` is a destination that is not supported.
const KINDS: [(&str, Option<Kind>); 10] = [
    ("S3", Some(Kind::ExtendedS3)),
    ("ExtendedS3", Some(Kind::ExtendedS3)),
    ("Redshift", Some(Kind::Redshift)),
    ("Elasticsearch", Some(Kind::Elasticsearch)),
    ("Amazonopensearchservice", Some(Kind::Amazonopensearchservice)),
    ("Splunk", Some(Kind::Splunk)),
    ("HttpEndpoint", Some(Kind::HttpEndpoint)),
    ("AmazonOpenSearchServerless", None),
    ("Snowflake", None),
    ("Iceberg", None),
];

impl Kind {
    fn shape(self) -> Shape {
        match self {
            Kind::ExtendedS3 => model::EXTENDED_S3,
            Kind::Redshift => model::REDSHIFT,
            Kind::Elasticsearch | Kind::Amazonopensearchservice => model::OPENSEARCH,
            Kind::Splunk => model::SPLUNK,
            Kind::HttpEndpoint => model::HTTP_ENDPOINT,
        }
    }
}

/// It holds secrets, so it has no `Debug`.
#[derive(Clone, PartialEq)]
pub struct Destination {
    pub kind: Kind,
    /// The normalized `<kind>DestinationConfiguration`.
    pub members: Value,
}

impl Destination {
    /// Reads the destination of a CreateDeliveryStream request.
    pub fn create(request: &Value) -> Result<Destination, Invalid> {
        let (kind, path, given) = select(request, "DestinationConfiguration")?;
        let mut members = kind.shape().normalize(given, &path)?;
        let enabled = |name: &str| members[name]["Enabled"] == true;
        if (enabled("DataFormatConversionConfiguration") || enabled("DynamicPartitioningConfiguration"))
            && given["BufferingHints"]["SizeInMBs"].is_null()
        {
            members["BufferingHints"]["SizeInMBs"] = LARGE_BUFFER_MIB.into();
        }
        Ok(Destination { kind, members })
    }

    /// Applies an UpdateDestination request. A destination of another kind inherits nothing.
    pub fn update(&self, request: &Value) -> Result<Destination, Invalid> {
        let (kind, path, given) = select(request, "DestinationUpdate")?;
        let mut members = if kind == self.kind { self.members.clone() } else { json!({}) };
        if let Some(members) = members.as_object_mut()
            && !(given["DomainARN"].is_null() && given["ClusterEndpoint"].is_null())
        {
            members.retain(|name, _| name != "DomainARN" && name != "ClusterEndpoint");
        }
        merge(&mut members, given);
        let members = kind.shape().normalize(&members, &path)?;

        let mut urls = URL_POINTERS.iter().filter_map(|pointer| members.pointer(pointer)?.as_str());
        if urls.any(|url| url.ends_with(MASKED_QUERY)) {
            return Err("the query of the destination's URL is masked; give the whole URL".to_owned().into());
        }

        for (secret, address) in RECIPIENTS {
            let is_inherited = members.pointer(secret).is_some() && given.pointer(secret).is_none_or(Value::is_null);
            if is_inherited && server(&members, address) != server(&self.members, address) {
                let name = secret.rsplit('/').next().unwrap_or_default();
                return Err(format!("the stored {name} is not sent to another host or port; give {name} again").into());
            }
        }
        Ok(Destination { kind, members })
    }

    /// Takes the address and the secret from `other`. `None` if that is of another kind.
    pub fn with_recipient_of(mut self, other: &Destination) -> Option<Destination> {
        let pointers = RECIPIENTS.iter().flat_map(|(secret, address)| [secret, address]);
        for name in pointers.filter_map(|pointer| pointer.split('/').nth(1)) {
            if let Some(member) = other.members.get(name) {
                self.members[name] = member.clone();
            }
        }
        (self.kind == other.kind).then_some(self)
    }

    /// The destination without its secrets, and without the credentials and queries in its URLs.
    pub fn without_secrets(&self) -> Destination {
        let mut members = remove_secrets(&self.members);
        for pointer in URL_POINTERS {
            if let Some(Value::String(url)) = members.pointer_mut(pointer)
                && let Some(start) = url.find('?')
            {
                url.replace_range(start.., MASKED_QUERY);
            }
        }
        Destination { kind: self.kind, members }
    }

    /// The query of a URL does not count, because it need not hold a secret.
    pub fn has_credentials(&self) -> bool {
        remove_secrets(&self.members) != self.members
    }

    /// The `DestinationDescription`, without secrets other than the queries of URLs.
    pub fn describe(&self) -> Value {
        let mut description = json!({ "DestinationId": DESTINATION_ID });
        description[format!("{:?}DestinationDescription", self.kind)] = describe(&remove_secrets(&self.members));
        if self.kind == Kind::ExtendedS3 {
            description["S3DestinationDescription"] = model::S3.normalize(&self.members, "").unwrap_or_default();
        }
        description
    }
}

fn select<'a>(request: &'a Value, suffix: &str) -> Result<(Kind, String, &'a Value), Invalid> {
    let named = KINDS.iter().map(|(name, kind)| (*kind, format!("{name}{suffix}")));
    let mut given = named.filter(|(_, member)| !request[member].is_null());
    match (given.next(), given.next()) {
        (Some((Some(kind), member)), None) => {
            let value = &request[&member];
            Ok((kind, member, value))
        }
        (Some((None, member)), None) => {
            Err(format!("{member} is not supported; use S3, OpenSearch, an HTTP endpoint, Splunk or Redshift").into())
        }
        _ => Err(format!("specify exactly one destination, such as ExtendedS3{suffix}").into()),
    }
}

fn merge(current: &mut Value, update: &Value) {
    let (Some(members), Some(changes)) = (current.as_object_mut(), update.as_object()) else {
        *current = update.clone();
        return;
    };

    for (name, change) in changes.iter().filter(|(_, change)| !change.is_null()) {
        let name = match name.as_str() {
            "S3Update" => "S3Configuration",
            "S3BackupUpdate" => "S3BackupConfiguration",
            other => other,
        };
        let member = members.entry(name).or_insert(Value::Null);
        if MERGED.contains(&name) { merge(member, change) } else { *member = change.clone() }
    }
}

/// The scheme, host and port of the URL at `pointer`, or all of its text if it is malformed.
fn server(members: &Value, pointer: &str) -> String {
    let text = members.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    match reqwest::Url::parse(text) {
        Ok(url) if url.origin().is_tuple() => url.origin().ascii_serialization(),
        // A JDBC URL, without its database. Its options can turn TLS off.
        _ => {
            let (address, options) = text.split_once('?').unwrap_or((text, ""));
            format!("{}?{options}", address.rsplit_once('/').map_or(address, |(server, _)| server))
        }
    }
}

fn remove_secrets(value: &Value) -> Value {
    let Some(members) = value.as_object() else { return value.clone() };
    let public = members.iter().filter(|(name, _)| !SECRETS.contains(&name.as_str())).map(|(name, member)| {
        let member = match name.as_str() {
            "EndpointConfiguration" => remove_secrets(member),
            url if URLS.contains(&url) => without_credentials(member),
            _ => member.clone(),
        };
        (name.clone(), member)
    });
    public.collect::<Map<_, _>>().into()
}

fn describe(value: &Value) -> Value {
    let described = value.as_object().into_iter().flatten().map(|(name, member)| {
        let name = match name.as_str() {
            "S3Configuration" => "S3DestinationDescription",
            "S3BackupConfiguration" => "S3BackupDescription",
            other => other,
        };
        (name.to_owned(), member.clone())
    });
    described.collect::<Map<_, _>>().into()
}

fn without_credentials(url: &Value) -> Value {
    match url.as_str().and_then(|text| reqwest::Url::parse(text).ok()) {
        Some(mut parsed) if !parsed.username().is_empty() || parsed.password().is_some() => {
            // Both succeed for a URL that has credentials.
            let _ = (parsed.set_password(None), parsed.set_username(""));
            parsed.as_str().into()
        }
        _ => url.clone(),
    }
}
