//! Generates docs/reference/files.md from the declarations of a node's files.

use tidegate_base::node_files::{Backup, NODE_FILES, NodeFile};
use tidegate_entity::Kind;

use crate::plugins::reference::{assert_current, code_list, row, table_head};

const CONTENTS: &str = "\
# Files

A node keeps these files in the folder that the setting `prefix` names. Only its user can read them. `*` stands for an id
or a time. `NAME.new` is a file that is being written, `NAME.previous` is the snapshot before the current one, and
`NAME.damaged` is a damaged file that was set aside.

";

const BACKUPS: &str = "
## What a backup keeps

The table shows from which [backups](../operate/backup.md) you can restore the contents of each file. Copy the prefix of a
stopped node, and leave `strict.json` out: with an old copy, the node may spend [rights](../limits/strict.md) twice.

";

const EXPORTS: &str = "
An export has no history, named tokens, rollouts, counts or usage. It lacks these kinds of entities:
";

const FAILING_DISK: &str = "
## A full, read-only or hanging disk

If a write fails, or makes no progress for 5 s, the node reports a [problem](problems.md) that names the file. It keeps
serving, the file keeps its earlier content, and the node repeats the write. The problem ends when the file is written.

| file | exception |
|---|---|
| `tidegate.redb` | The change fails, and the node does not repeat it. The problem ends with the next change that succeeds |
| `leases` | On a full disk, the node removes the file, so that strict limits need not refuse requests |
| `node_id`, `cluster_id`, `endpoint_key`, `tidegate.redb`, `ssl/*` | A node that needs the file and cannot create it does not start. The error names the file |
| These files, and `incarnation` | A start waits while the write hangs. The log names the file |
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
    page += &table_head(&["file", "contents", "secrets", "if it is lost", "problem"]);
    page.extend(NODE_FILES.iter().map(contents_row));

    page += BACKUPS;
    page += &table_head(&["file", "export", "copy of the prefix", "PostgreSQL dump"]);
    page.extend(NODE_FILES.iter().map(backup_row));

    let unexported = Kind::all().iter().filter(|kind| !kind.exported).map(|kind| kind.name);
    page += &format!("{EXPORTS}{}.\n{FAILING_DISK}", code_list(unexported));
    assert_current("docs/reference/files.md", &page);
}
