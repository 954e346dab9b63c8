//! The Go programs in `tests/counterparts/go`, and how tests run them.

use std::path::{Path, PathBuf};
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use tempfile::TempDir;

use crate::harness::process::Node;
use crate::harness::tools;

/// The program that manages a gateway as decK does, and a folder for its state files.
pub struct Deck {
    program: PathBuf,
    folder: TempDir,
    /// Environment variables with certificates and keys, which the state files use.
    certificates: Vec<(&'static str, String)>,
}

/// The program with the address of a gateway.
pub struct DeckOfNode<'a> {
    deck: &'a Deck,
    address: String,
    node: &'a Node,
}

/// Result of a run of the program.
#[derive(Debug)]
pub struct Output {
    /// Whether the exit status was 0.
    pub succeeded: bool,
    /// Standard output.
    pub text: String,
    /// Standard error output.
    pub errors: String,
}

/// Numbers of entities that a command changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub created: u32,
    pub updated: u32,
    pub deleted: u32,
}

impl Deck {
    /// Builds the program.
    pub fn built() -> Self {
        let program = built("deck");
        let [(certificate, key), (client, client_key)] = ["gateway.test", "client.test"].map(certificate);
        let public_key = KeyPair::from_pem(&key).unwrap().public_key_pem();
        Self {
            program,
            folder: tempfile::tempdir().unwrap(),
            certificates: vec![
                ("DECK_AUTHORITY", authority("authority.test")),
                ("DECK_CERTIFICATE", certificate),
                ("DECK_KEY", key),
                ("DECK_PUBLIC_KEY", public_key),
                ("DECK_CLIENT_CERTIFICATE", client),
                ("DECK_CLIENT_KEY", client_key),
            ],
        }
    }

    /// Returns the path of a file in `tests/counterparts/go/states`.
    pub fn state(&self, name: &str) -> String {
        module().join("states").join(name).display().to_string()
    }

    /// Writes a file into the folder of this program and returns its path.
    pub fn write(&self, name: &str, text: &str) -> String {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// Returns the program with the Admin API of a node.
    pub fn of<'a>(&'a self, node: &'a Node) -> DeckOfNode<'a> {
        self.at(&format!("http://{}", node.admin), node)
    }

    /// Returns the program with another address of a node's Admin API.
    pub fn at<'a>(&'a self, address: &str, node: &'a Node) -> DeckOfNode<'a> {
        DeckOfNode { deck: self, address: address.to_owned(), node }
    }
}

impl DeckOfNode<'_> {
    /// Runs `command`, such as `sync`, `diff` or `dump`, with these state files.
    pub fn run(&self, options: &[&str], command: &str, files: &[&str]) -> Output {
        let mut program = Command::new(&self.deck.program);
        program.args(["-address", &self.address, "-timeout", "60"]).args(options).arg(command).args(files);
        let output = program.envs(self.deck.certificates.clone()).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Output { succeeded: output.status.success(), text: text(&output.stdout), errors: text(&output.stderr) }
    }

    /// Runs a command that must succeed, and returns the numbers in its summary.
    pub fn changes(&self, command: &str, files: &[&str]) -> Changes {
        let output = self.run(&[], command, files);
        assert!(output.succeeded, "{command} {files:?}: {}\n{}", output.errors, self.node.log());
        let changes = output.changes();
        if command == "diff" && changes != Changes::default() {
            println!("{}", output.text);
        }
        changes
    }

    /// Returns the configuration of the node as a state file.
    pub fn dump(&self, options: &[&str]) -> String {
        let output = self.run(options, "dump", &[]);
        assert!(output.succeeded, "dump: {}", output.errors);
        output.text
    }

    pub fn write(&self, name: &str, text: &str) -> String {
        self.deck.write(name, text)
    }
}

impl Output {
    /// Returns the numbers in the summary of `sync`, `diff`, `apply` or `reset`.
    pub fn changes(&self) -> Changes {
        let number = |label: &str| {
            let line = self.text.lines().find_map(|line| line.trim_start().strip_prefix(label));
            line.and_then(|rest| rest.trim().parse().ok()).unwrap_or_else(|| panic!("no summary: {self:?}"))
        };
        Changes { created: number("Created:"), updated: number("Updated:"), deleted: number("Deleted:") }
    }
}

/// Returns the path of a file that `build.sh` creates, or fails the running test if Go cannot build the module.
pub fn built(name: &str) -> PathBuf {
    /// Exit status of the script if Go or the modules are not available.
    const UNAVAILABLE: i32 = 3;
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("go-programs");
    let build = Command::new(module().join("build.sh")).arg(&folder).output().unwrap();
    let errors = String::from_utf8_lossy(&build.stderr);
    if build.status.code() == Some(UNAVAILABLE) {
        tools::missing(&format!("Go and the modules of the clients ({})", errors.lines().last().unwrap_or_default()));
    }
    assert!(build.status.success(), "build.sh failed: {errors}");
    folder.join(name)
}

/// Returns the folder of the Go module.
pub fn module() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/counterparts/go")
}

/// Returns a certificate that is not an authority, and its key, as PEM.
pub fn certificate(name: &str) -> (String, String) {
    self_signed(name, IsCa::ExplicitNoCa)
}

/// Returns the certificate of a new authority in PEM.
pub fn authority(name: &str) -> String {
    self_signed(name, IsCa::Ca(BasicConstraints::Unconstrained)).0
}

fn self_signed(name: &str, is_ca: IsCa) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.is_ca = is_ca;
    (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
}
