//! `--add-scram`: the initial users of a new cluster, in the syntax of `kafka-storage.sh format` (`ScramParser.java`).
//!
//! ```text
//! SCRAM-SHA-512=[name=admin,password=…]    also iterations=, salt= and saltedpassword= (both Base64)
//! @/path/to/file                           the same from a file, which keeps it out of the process list
//! ```

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_metadata::limits::SCRAM_TEXT_MAX;
use millrace_metadata::scram::{MAX_ITERATIONS, MIN_ITERATIONS, ScramMechanism, ScramUser};
use millrace_metadata::text::decode;
use millrace_security::sasl::{credential, random_text, salted_password};

/// Parses one argument, or the file that it names. `random` generates the salt if none is given. Errors never quote a
/// value, which may be a password.
pub fn read(argument: &str, random: [u8; 32]) -> Result<ScramUser, String> {
    let Some(path) = argument.strip_prefix('@') else { return parse(argument, random) };
    let bytes = std::fs::read(path).map_err(|reason| format!("{path} cannot be read: {reason}"))?;
    parse(&decode(&bytes), random).map_err(|reason| format!("{path}: {reason}"))
}

fn parse(argument: &str, random: [u8; 32]) -> Result<ScramUser, String> {
    let (mechanism, inside) = argument.trim().split_once('=').ok_or("write it as MECHANISM=[name=…,password=…]")?;
    let mechanism = ScramMechanism::from_name(mechanism)
        .ok_or_else(|| format!("{mechanism} is not available; use SCRAM-SHA-256 or SCRAM-SHA-512"))?;
    let inside = inside.strip_prefix('[').and_then(|inside| inside.strip_suffix(']'));
    let mut fields = fields(inside.ok_or("enclose the fields after the mechanism in square brackets")?)?;
    let name = fields.remove("name").filter(|name| !name.is_empty() && name.len() <= SCRAM_TEXT_MAX);
    let name = name.ok_or("the user needs a name")?;
    let iterations = match fields.remove("iterations") {
        Some(text) => text.parse().map_err(|_| "iterations must be a number")?,
        None => MIN_ITERATIONS,
    };
    if !(MIN_ITERATIONS..=MAX_ITERATIONS).contains(&iterations) {
        return Err(format!("iterations must be between {MIN_ITERATIONS} and {MAX_ITERATIONS}"));
    }

    let salt = bytes(fields.remove("salt"), "salt")?;
    let salted = bytes(fields.remove("saltedpassword"), "saltedpassword")?;
    let (salt, salted) = match (fields.remove("password"), salt, salted) {
        (Some(password), salt, None) => {
            let salt = salt.unwrap_or_else(|| random_text(random).into_bytes());
            let salted = salted_password(mechanism, &password, &salt, iterations);
            (salt, salted)
        }
        (None, Some(salt), Some(salted)) => (salt, salted),
        (None, None, Some(_)) => return Err("saltedpassword needs the salt that it was made with".to_owned()),
        _ => return Err("the user needs a password or a saltedpassword".to_owned()),
    };
    if let Some(other) = fields.keys().next() {
        return Err(format!("unknown field {other}"));
    }
    Ok(ScramUser { name, mechanism, credential: credential(mechanism, &salted, &salt, iterations) })
}

/// Parses comma-separated `key=value` pairs. Values may be in double quotes.
fn fields(text: &str) -> Result<BTreeMap<&str, String>, String> {
    let one = |part| {
        let (key, value) = str::split_once(part, '=').ok_or("each field must be key=value and contain no comma")?;
        let plain = value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value);
        Ok((key.trim(), plain.to_owned()))
    };
    text.split(',').map(one).collect()
}

fn bytes(text: Option<String>, what: &str) -> Result<Option<Vec<u8>>, String> {
    let decoded = text.map(|text| STANDARD.decode(text)).transpose().map_err(|_| format!("{what} is not Base64"))?;
    match decoded {
        Some(bytes) if bytes.is_empty() || bytes.len() > SCRAM_TEXT_MAX => {
            Err(format!("{what} must have between 1 and {SCRAM_TEXT_MAX} bytes"))
        }
        decoded => Ok(decoded),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_kafkas_syntax() {
        let user = |text: &str| parse(text, [1; 32]).unwrap();
        let admin = user("SCRAM-SHA-512=[name=admin,password=hush]");
        assert_eq!((admin.name.as_str(), admin.mechanism), ("admin", ScramMechanism::Sha512));
        assert_eq!(admin, user(" SCRAM-SHA-512=[name=\"admin\",iterations=4096,password=\"hush\"]"));
        let salted = STANDARD.encode(salted_password(ScramMechanism::Sha256, "hush", b"salt", 8192));
        let salt = STANDARD.encode("salt");
        let given = user(&format!("SCRAM-SHA-256=[name=a,salt={salt},saltedpassword={salted},iterations=8192]"));
        assert_eq!(given, user(&format!("SCRAM-SHA-256=[name=a,salt={salt},password=hush,iterations=8192]")));
    }

    #[test]
    fn reads_a_file_without_leaking_the_password() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("admin.scram");
        let argument = format!("@{}", path.display());
        assert!(read(&argument, [1; 32]).unwrap_err().contains("admin.scram cannot be read"));
        std::fs::write(&path, "SCRAM-SHA-512=[name=admin,password=hush]\n").unwrap();
        assert_eq!(read(&argument, [1; 32]), parse("SCRAM-SHA-512=[name=admin,password=hush]", [1; 32]));
        std::fs::write(&path, "hush").unwrap();
        let reason = read(&argument, [1; 32]).unwrap_err();
        assert!(reason.contains("admin.scram: write it as") && !reason.contains("hush"), "{reason}");
    }

    #[test]
    fn rejects_invalid_input_without_leaking_the_password() {
        for bad in [
            "SCRAM-SHA-512",
            "PLAIN=[name=a,password=hush]",
            "SCRAM-SHA-512=name=a,password=hush",
            "SCRAM-SHA-512=[password=hush]",
            "SCRAM-SHA-512=[name=a]",
            "SCRAM-SHA-512=[name=a,password=hush,hush]",
            "SCRAM-SHA-512=[name=a,password=hush,iterations=4095]",
            "SCRAM-SHA-512=[name=a,password=hush,salt=!]",
            "SCRAM-SHA-512=[name=a,password=hush,other=hush]",
            "SCRAM-SHA-512=[name=a,saltedpassword=aHVzaA==]",
        ] {
            let reason = parse(bad, [1; 32]).unwrap_err();
            assert!(!reason.contains("hush"), "{reason}");
        }
    }
}
