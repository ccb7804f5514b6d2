//! Test helpers that unpack the golden data directories and run tools in this process.

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use clap::Parser;
use tempfile::TempDir;

use super::output::{Failure, Output};

/// Unpacks a case into a temporary directory, which then contains `data` and possibly `datalog`.
pub(super) fn golden(name: &str) -> TempDir {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("compat-tests/golden/{name}.tar.gz"));
    let root = tempfile::tempdir().unwrap();
    let bytes = flate2::read::GzDecoder::new(std::fs::File::open(archive).unwrap());
    tar::Archive::new(bytes).unpack(root.path()).unwrap();
    root
}

/// The names of all cases.
pub(super) fn cases() -> Vec<String> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("compat-tests/golden");
    let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut cases: Vec<_> = names.filter_map(|name| Some(name.strip_suffix(".tar.gz")?.to_owned())).collect();
    cases.sort();
    cases
}

/// Every file below `dir` with its content, to prove that nothing was changed.
pub(super) fn contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    let mut stack = vec![dir.to_owned()];
    while let Some(dir) = stack.pop() {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                stack.push(path);
            } else {
                let mut bytes = Vec::new();
                std::fs::File::open(&path).unwrap().read_to_end(&mut bytes).unwrap();
                found.push((path, bytes));
            }
        }
    }
    found.sort();
    found
}

/// A writer that captures its output.
#[derive(Clone, Default)]
pub(super) struct Shared(Arc<Mutex<Vec<u8>>>);

impl Write for Shared {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Shared {
    /// The captured output.
    pub(super) fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

/// Runs a tool. Returns its exit code, its output and its final error message.
pub(super) fn tool<S: AsRef<str>>(arguments: &[S]) -> (u8, Vec<u8>, String) {
    let arguments = std::iter::once("oxkeeper").chain(arguments.iter().map(AsRef::as_ref));
    #[derive(Parser)]
    struct Cli {
        #[command(subcommand)]
        command: super::Command,
    }

    let cli = Cli::try_parse_from(arguments).unwrap();
    let shared = Shared::default();
    let mut out = Output::to(shared.clone());
    let ask = super::Questions {
        reliance: || Err("no ensemble is running".into()),
        sessions: |_| Err("no server".into()),
        past_clients: |_, _, _| Err(Failure::new("no server")),
    };
    let (code, text) = match super::execute(cli.command, &ask, &mut out) {
        Ok(code) => (code, String::new()),
        Err(Failure { text, code }) => (code, text),
    };
    let printed = shared.0.lock().unwrap().clone();
    (code, printed, text)
}

/// Like [`tool`], with the output as a string.
pub(super) fn text<S: AsRef<str>>(arguments: &[S]) -> (u8, String, String) {
    let (code, printed, error_text) = tool(arguments);
    (code, String::from_utf8(printed).unwrap(), error_text)
}
