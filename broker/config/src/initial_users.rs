//! `--add-scram`: the users that a new cluster begins with, in the syntax of `kafka-storage.sh format`
//! (`ScramParser.java`).
//!
//! ```text
//! SCRAM-SHA-512=[name=admin,password=…]    also iterations=, salt= and saltedpassword= (both Base64)
//! @/path/to/file                           the same in a file, whose content no list of processes shows
//! ```

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_metadata::config::properties;
use millrace_metadata::limits::SCRAM_TEXT_MAX;
use millrace_metadata::scram::{MAX_ITERATIONS, MIN_ITERATIONS, ScramMechanism, ScramUser};
use millrace_security::sasl::{credential, random_text, salted_password};

/// Reads one argument, or the file that it names; `random` makes the salt if none is given. Errors quote no value: it may
/// be a password.
pub fn read(argument: &str, random: [u8; 32]) -> Result<ScramUser, String> {
    let Some(path) = argument.strip_prefix('@') else { return parse(argument, random) };
    let bytes = std::fs::read(path).map_err(|why| format!("{path} cannot be read: {why}"))?;
    parse(&properties::decode(&bytes), random).map_err(|why| format!("{path}: {why}"))
}

fn parse(argument: &str, random: [u8; 32]) -> Result<ScramUser, String> {
    let (mechanism, inside) = argument.trim().split_once('=').ok_or("write it as MECHANISM=[name=…,password=…]")?;
    let mechanism = ScramMechanism::from_name(mechanism)
        .ok_or_else(|| format!("{mechanism} is not available; use SCRAM-SHA-256 or SCRAM-SHA-512"))?;
    let inside = inside.strip_prefix('[').and_then(|inside| inside.strip_suffix(']'));
    let mut parts = parts(inside.ok_or("what follows the mechanism stands in square brackets")?)?;
    let name = parts.remove("name").filter(|name| !name.is_empty() && name.len() <= SCRAM_TEXT_MAX);
    let name = name.ok_or("the user needs a name")?;
    let iterations = match parts.remove("iterations") {
        Some(text) => text.parse().map_err(|_| "iterations must be a number")?,
        None => MIN_ITERATIONS,
    };
    if !(MIN_ITERATIONS..=MAX_ITERATIONS).contains(&iterations) {
        return Err(format!("iterations must be between {MIN_ITERATIONS} and {MAX_ITERATIONS}"));
    }
    let salt = bytes(parts.remove("salt"), "salt")?;
    let salted = bytes(parts.remove("saltedpassword"), "saltedpassword")?;
    let (salt, salted) = match (parts.remove("password"), salt, salted) {
        (Some(password), salt, None) => {
            let salt = salt.unwrap_or_else(|| random_text(random).into_bytes());
            let salted = salted_password(mechanism, &password, &salt, iterations);
            (salt, salted)
        }
        (None, Some(salt), Some(salted)) => (salt, salted),
        (None, None, Some(_)) => return Err("saltedpassword needs the salt that it was made with".to_owned()),
        _ => return Err("the user needs a password or a saltedpassword".to_owned()),
    };
    if let Some(other) = parts.keys().next() {
        return Err(format!("{other} means nothing here"));
    }
    Ok(ScramUser { name, mechanism, credential: credential(mechanism, &salted, &salt, iterations) })
}

/// `key=value` parted by commas; a value may stand in double quotes.
fn parts(text: &str) -> Result<BTreeMap<&str, String>, String> {
    let one = |part| {
        let (key, value) =
            str::split_once(part, '=').ok_or("each part is written as key=value, without commas inside")?;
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
    fn kafkas_forms() {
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
    fn a_file_keeps_the_password_out_of_sight() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("admin.scram");
        let argument = format!("@{}", path.display());
        assert!(read(&argument, [1; 32]).unwrap_err().contains("admin.scram cannot be read"));
        std::fs::write(&path, "SCRAM-SHA-512=[name=admin,password=hush]\n").unwrap();
        assert_eq!(read(&argument, [1; 32]), parse("SCRAM-SHA-512=[name=admin,password=hush]", [1; 32]));
        std::fs::write(&path, "hush").unwrap();
        let why = read(&argument, [1; 32]).unwrap_err();
        assert!(why.contains("admin.scram: write it as") && !why.contains("hush"), "{why}");
    }

    #[test]
    fn everything_else_is_refused_and_no_password_is_told() {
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
            let why = parse(bad, [1; 32]).unwrap_err();
            assert!(!why.contains("hush"), "{why}");
        }
    }
}
