//! Generates docs/reference/files.md from the declarations of a node's files.

use tidegate_base::node_files::{Backup, NODE_FILES, NodeFile};
use tidegate_entity::Kind;

use crate::plugins::reference::{assert_current, code_list, row, table_head};

const CONTENTS: &str = "\
# Files

A node keeps its state in the folder that the setting `prefix` names, called the prefix below. Only the user that runs the node
can read these files. The table shows what each file contains, whether it holds secrets, what happens if you lose it, and
which [problem code](problems.md) the node reports if it cannot write the file. A *peer* is another node of the same cluster.

In a file name, `*` stands for an id or a time. You may also see three suffixes: `NAME.new` is a file that is being written,
`NAME.previous` is the snapshot before the current snapshot, and `NAME.damaged` is a damaged file that the node has set aside.
A start removes the files `NAME.new` that a crash has left.

";

const BACKUPS: &str = "
## What a backup keeps

There are three kinds of [backup](../operate/backup.md): an export of the configuration, a copy of the prefix, and a dump of
PostgreSQL. The table shows from which of them you can restore the contents of each file.

Copy the prefix only while the node is stopped, and leave `strict.json` out. That file holds the node's permits, which are its
share of the requests that [strict limits](../limits/strict.md) allow. With an old copy, the node may spend them twice.

";

const EXPORTS: &str = "
An export does not contain the configuration history, named Admin API tokens, rollouts, rate limit counts or usage records.
It also leaves out these kinds of [entities](entities.md):
";

const FAILING_DISK: &str = "
## A full, read-only or hanging disk

If writing a file fails, or makes no progress for 5 seconds, the node reports a [problem](problems.md) that names the file. The
node keeps serving requests, the file keeps its earlier content, and the node retries the write. The problem ends when the
write succeeds. These files behave differently:

| file | what happens |
|---|---|
| `tidegate.redb` | The configuration change fails, and the node does not retry it. The problem ends with the next change that succeeds |
| `leases` | On a full disk, the node deletes the file, so that strict limits do not have to reject requests |
| `node_id`, `cluster_id`, `endpoint_key`, `tidegate.redb`, `ssl/*` | If the node needs the file and cannot create it, the node does not start. The error names the file |
| The files in the previous row, and `incarnation` | While the write hangs, the start of the node waits. The log names the file |
";

fn contents_row(file: &NodeFile) -> String {
    row(&[&code_list([file.name]), file.contents, mark(file.has_secrets), file.loss, &code_list([file.problem.code])])
}

fn backup_row(file: &NodeFile) -> String {
    let kept_by = |backup| mark(file.backups.contains(&backup));
    let export = if file.backups.contains(&Backup::Export) { "the exported entities" } else { "" };
    row(&[&code_list([file.name]), export, kept_by(Backup::PrefixCopy), kept_by(Backup::PostgresDump)])
}

fn mark(is_true: bool) -> &'static str {
    if is_true { "yes" } else { "" }
}

#[test]
fn the_page_of_files_is_current() {
    let mut page = CONTENTS.to_owned();
    page += &table_head(&["file", "contents", "holds secrets", "if it is lost", "problem code"]);
    page.extend(NODE_FILES.iter().map(contents_row));

    page += BACKUPS;
    page += &table_head(&["file", "export", "copy of the prefix", "PostgreSQL dump"]);
    page.extend(NODE_FILES.iter().map(backup_row));

    let unexported = Kind::all().iter().filter(|kind| !kind.exported).map(|kind| kind.name);
    page += &format!("{EXPORTS}{}.\n{FAILING_DISK}", code_list(unexported));
    assert_current("docs/reference/files.md", &page);
}
