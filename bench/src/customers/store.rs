//! Gives new clusters a store that already has the consumers.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;
use tidegate_bench::BenchResult;

use crate::harness::process::Node;
use crate::statements::StatementCounter;

/// The file of the embedded store in a node's prefix.
const EMBEDDED_FILE: &str = "tidegate.redb";
const CONSUMERS_FILE: &str = "consumers.json";

/// A build of tidegate, and the initial content of the stores of its clusters.
pub struct StoreTemplate {
    pub program: PathBuf,
    /// A node that never starts. Its prefix has the file of the consumers, and the embedded store with them.
    importer: Node,
    uses_postgres: bool,
}

impl StoreTemplate {
    pub fn new(program: &Path, consumers: usize, uses_postgres: bool) -> BenchResult<Self> {
        let mut importer = Node::new([("database", "embedded")]);
        importer.program = Some(program.into());
        let template = Self { program: program.to_owned(), importer, uses_postgres };

        let consumer = |n| json!({"username": format!("customer-{n}"), "keyauth_credentials": [{"key": key(n)}]});
        let consumers: Vec<_> = (0..consumers).map(consumer).collect();
        let document = json!({"_format_version": "3.0", "consumers": consumers});
        std::fs::write(template.importer.prefix().join(CONSUMERS_FILE), document.to_string())?;
        if !uses_postgres {
            template.import(&template.importer)?;
        }
        Ok(template)
    }

    /// Gives nodes that have not started a store of their own. With PostgreSQL, returns the counter of its statements.
    pub fn install(&self, nodes: &mut [Node]) -> BenchResult<Option<StatementCounter>> {
        if self.uses_postgres {
            return self.install_schema(nodes).map(Some);
        }
        for node in nodes {
            node.change_setting("database", "embedded");
            std::fs::copy(self.importer.prefix().join(EMBEDDED_FILE), node.prefix().join(EMBEDDED_FILE))?;
        }
        Ok(None)
    }

    fn install_schema(&self, nodes: &mut [Node]) -> BenchResult<StatementCounter> {
        let counter = StatementCounter::start()?;
        let schema = format!("tidegate_bench_{}", jiff::Timestamp::now().as_microsecond());
        for node in nodes.iter_mut() {
            node.change_setting("database", "postgres");
            node.change_setting("pg_host", &counter.address.ip().to_string());
            node.change_setting("pg_port", &counter.address.port().to_string());
            node.change_setting("pg_ssl", "off");
            node.change_setting("pg_schema", &schema);
        }
        run(&mut nodes[0].command("migrations bootstrap"))?;
        self.import(&nodes[0])?;
        Ok(counter)
    }

    fn import(&self, node: &Node) -> BenchResult<()> {
        run(node.command("config db_import").arg(self.importer.prefix().join(CONSUMERS_FILE)))
    }
}

/// Returns the API key of a consumer.
pub fn key(consumer: usize) -> String {
    format!("key-{consumer}")
}

fn run(command: &mut Command) -> BenchResult<()> {
    let output = command.output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("cannot prepare the store: {}", String::from_utf8_lossy(&output.stderr).trim()).into())
}
