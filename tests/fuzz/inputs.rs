//! Makes the first inputs of the fuzz targets from the tests and samples of the repository.

use std::path::{Path, PathBuf};
use std::{env, fs};

/// Writes inputs into the folder that the variable `FUZZ_CORPUS` names, if it is set.
pub fn write_corpus(inputs: fn() -> Vec<Vec<u8>>) {
    let Some(folder) = env::var_os("FUZZ_CORPUS").map(PathBuf::from) else { return };
    let inputs = inputs();
    assert!(!inputs.is_empty(), "the target has found no samples");
    for (number, input) in inputs.iter().enumerate() {
        fs::write(folder.join(format!("first-{number}")), input).unwrap();
    }
}

/// Returns a file of the repository.
pub fn file(path: &str) -> Vec<u8> {
    fs::read(located(path)).expect(path)
}

/// Returns the files in a folder of the repository, in the order of their names.
pub fn files(folder: &str) -> Vec<Vec<u8>> {
    let mut paths = Vec::from_iter(fs::read_dir(located(folder)).expect(folder).map(|entry| entry.unwrap().path()));
    paths.sort();
    paths.iter().filter(|path| path.is_file()).map(|path| fs::read(path).unwrap()).collect()
}

/// Returns the input for a target whose first byte selects what the others are.
pub fn tagged(tag: usize, bytes: &[u8]) -> Vec<u8> {
    [&[u8::try_from(tag).unwrap()], bytes].concat()
}

/// Returns the choice that the first byte selects, and the other bytes.
pub fn select<'a, T>(choices: &'a [T], input: &'a [u8]) -> (&'a T, &'a [u8]) {
    let (tag, rest) = input.split_first().unwrap_or((&0, &[]));
    (&choices[usize::from(*tag) % choices.len()], rest)
}

fn located(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}
