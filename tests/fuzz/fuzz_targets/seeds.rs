//! Seeds the corpus with valid messages. Without them, the fuzzer would spend most of its time discovering the format.

use std::path::Path;

/// Writes `inputs` to the corpus directory, which cargo-fuzz passes as the first argument. Does nothing without one, as
/// when a single input is replayed.
pub fn write(inputs: impl IntoIterator<Item = Vec<u8>>) {
    let folder = std::env::args().skip(1).find(|arg| !arg.starts_with('-'));
    let Some(folder) = folder.filter(|folder| Path::new(folder).is_dir()) else {
        return;
    };
    for (number, input) in inputs.into_iter().enumerate() {
        let path = Path::new(&folder).join(format!("seed-{number:04}"));
        std::fs::write(&path, input).expect("the corpus folder can be written to");
    }
}
