//! Declares the files that a node keeps in its prefix. Their access rights, their problems and
//! `docs/reference/files.md` follow from the declarations.

use crate::problem_codes::{COUNTS_DISK, PREFIX_DISK, ROLLOUTS_UNSAVED, SESSIONS_DISK, STRICT_DISK, USAGE_DISK};

/// The endings of temporary and earlier copies of a file.
const COPIES: [&str; 3] = [".new", ".previous", ".damaged"];

/// A file, or several files of one sort. The texts are Markdown.
#[derive(Debug)]
pub struct NodeFile {
    /// The path below the prefix. `*` stands for hexadecimal numbers, dates and times.
    pub name: &'static str,
    pub contents: &'static str,
    pub has_secrets: bool,
    /// What happens if the file is lost.
    pub loss: &'static str,
    /// The backups from which the contents can be restored.
    pub backups: &'static [Backup],
    pub problem: DiskProblem,
}

/// A kind of backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backup {
    /// The file of `tidegate config db_export`, which has only the exported kinds of entities.
    Export,
    PrefixCopy,
    PostgresDump,
}

/// The problem that a node reports while it cannot write a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskProblem {
    pub code: &'static str,
    /// The consequence, as a part of the problem's sentence.
    pub(crate) risk: &'static str,
}

impl DiskProblem {
    pub(crate) const ALL: [Self; 6] =
        [Self::COUNTS, Self::PREFIX, Self::ROLLOUTS, Self::SESSIONS, Self::STRICT, Self::USAGE];

    pub(crate) const COUNTS: Self = Self { code: COUNTS_DISK, risk: "a restart may lose counts of rate limits" };
    pub(crate) const PREFIX: Self =
        Self { code: PREFIX_DISK, risk: "it may refuse changes, or lose them in a restart" };
    const ROLLOUTS: Self = Self { code: ROLLOUTS_UNSAVED, risk: "a restart may lose the abort of a rollout" };
    const SESSIONS: Self = Self { code: SESSIONS_DISK, risk: "a restart may lose sessions and logouts" };
    const STRICT: Self =
        Self { code: STRICT_DISK, risk: "strict limits may refuse requests, and a crash loses their permits" };
    pub(crate) const USAGE: Self = Self { code: USAGE_DISK, risk: "reports of usage may be incomplete" };
}

impl NodeFile {
    /// Returns the declaration of the file that has this path below the prefix, or of which it is a copy.
    pub fn named(name: &str) -> Option<&'static Self> {
        let name = COPIES.iter().fold(name, |name, ending| name.strip_suffix(ending).unwrap_or(name));
        let is_number =
            |text: &str| text.len() >= 16 && text.chars().all(|c| c.is_ascii_hexdigit() || "-.TZ".contains(c));

        NODE_FILES.iter().find(|file| match file.name.split_once('*') {
            Some((start, end)) => {
                name.strip_prefix(start).and_then(|rest| rest.strip_suffix(end)).is_some_and(is_number)
            }
            None => name == file.name,
        })
    }

    /// Returns the first declaration in this folder of the prefix.
    pub fn in_folder(name: &str) -> Option<&'static Self> {
        NODE_FILES.iter().find(|file| file.name.split_once('/').is_some_and(|(folder, _)| folder == name))
    }
}

/// All files, in order of their names.
pub static NODE_FILES: &[NodeFile] = &[
    NodeFile {
        name: "acme.json",
        contents: "With `database = off`: the accounts, keys and certificates of the plugin `acme`. Other stores have \
                   them as entities",
        has_secrets: true,
        loss: "Certificates that no peer has are ordered again",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "admitted",
        contents: "A fingerprint of the credentials with which the node last joined its cluster",
        has_secrets: false,
        loss: "The next start may wait for an answer of the seeds",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "billing-anchors.json",
        contents: "With `database = off`: the present and earlier billing days of consumers. Other stores have them \
                   as entities",
        has_secrets: false,
        loss: "Unless a peer has the earlier one, a changed billing day applies at once, with a new count",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "cluster_id",
        contents: "The id of the cluster",
        has_secrets: false,
        loss: "The node adopts the id of its peers, or creates one",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "counts",
        contents: "The counts of rate limits and quotas in long windows, with the [sums of ended \
                   processes](limits.md#what-happens-to-the-counts-of-ended-processes), and the key that hashes their \
                   subjects",
        has_secrets: true,
        loss: "Counts that neither a peer nor PostgreSQL has begin at 0. Without the key, credits are detached",
        backups: &[Backup::PrefixCopy, Backup::PostgresDump],
        problem: DiskProblem::COUNTS,
    },
    NodeFile {
        name: "credits.json",
        contents: "With `database = off`: the credits and resets of limits. Other stores have them as entities",
        has_secrets: false,
        loss: "Credits and resets that no peer has end",
        backups: &[Backup::Export, Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "declarative.snapshot",
        contents: "With `database = off`: the latest configuration",
        has_secrets: true,
        loss: "A start without a declarative file has no configuration",
        backups: &[Backup::Export, Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "endpoint_key",
        contents: "The key from which the node derives the ids and resets of its QUIC connections",
        has_secrets: true,
        loss: "Peers notice the next restart later",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "incarnation",
        contents: "A number that grows with each start",
        has_secrets: false,
        loss: "Nothing, unless the clock is behind that of the last start",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "key-uses",
        contents: "The hour in which each API key was last accepted",
        has_secrets: false,
        loss: "`last_used_at` is null, unless a peer or PostgreSQL has it",
        backups: &[Backup::PrefixCopy, Backup::PostgresDump],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "late-counts/*",
        contents: "The counts, usage, target health and cache invalidations of a process that has handed over, \
                   until the node has taken them",
        has_secrets: false,
        loss: "Limits and reports lack the last requests of that process",
        backups: &[],
        problem: DiskProblem::COUNTS,
    },
    NodeFile {
        name: "late-counts/*.held",
        contents: "The concurrency slots and quota units of the requests that still run in such a process",
        has_secrets: false,
        loss: "Limits admit further requests in the place of those",
        backups: &[],
        problem: DiskProblem::COUNTS,
    },
    NodeFile {
        name: "leases",
        contents: "The permits of strict limits that the node may spend in windows of an hour and longer",
        has_secrets: false,
        loss: "After a crash, the permits of the node in the current windows are lost",
        backups: &[],
        problem: DiskProblem::STRICT,
    },
    NodeFile {
        name: "node_id",
        contents: "The id of the node, unless the setting `node_id` or the Fly Machine determines it",
        has_secrets: false,
        loss: "The node becomes a new member. Remove the old one",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "openid-connect/*.json",
        contents: "The discovery document and the keys of an identity provider",
        has_secrets: false,
        loss: "After a start, tokens are refused until the provider responds",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "peers.json",
        contents: "The nodes that should run, with their memory, and those that have left or were removed",
        has_secrets: false,
        loss: "The node expects only the nodes that its seeds, its peers and PostgreSQL name",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "pids/listeners.json",
        contents: "The addresses on which the running node listens",
        has_secrets: false,
        loss: "Commands use the addresses in their settings",
        backups: &[],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "pids/tidegate.control",
        contents: "The name of the socket on which the running node receives commands",
        has_secrets: false,
        loss: "`tidegate reload` and `drain` do not reach the node until its next start",
        backups: &[],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "pids/tidegate.pid",
        contents: "The process id, and the lock that keeps a second node out of the prefix",
        has_secrets: false,
        loss: "Commands do not find the node until its next start",
        backups: &[],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "postgres.changes",
        contents: "With PostgreSQL: the changes since `postgres.snapshot` was written. A regular stop merges them \
                   into it",
        has_secrets: true,
        loss: "Until the node reaches the database or a peer, the next start lacks these changes",
        backups: &[Backup::Export, Backup::PrefixCopy, Backup::PostgresDump],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "postgres.snapshot",
        contents: "With PostgreSQL: a copy of all entities",
        has_secrets: true,
        loss: "The next start needs the database or a peer",
        backups: &[Backup::Export, Backup::PrefixCopy, Backup::PostgresDump],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "quota-messages.json",
        contents: "The quota webhooks that are not delivered yet, with the names of their customers",
        has_secrets: false,
        loss: "Webhooks about windows that have ended are lost, unless a peer has them",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "replaced-*.yml",
        contents: "A configuration that a restore or a failover of PostgreSQL has replaced. The latest five are kept, \
                   or fewer beyond 100 MB in all",
        has_secrets: true,
        loss: "The undone changes cannot be imported from this node",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "revocation-lists/*.crl",
        contents: "A revocation list that `mtls-auth` has downloaded",
        has_secrets: false,
        loss: "After a start, its revocations are unknown until its server responds",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "revocation-lists/*.older.crl",
        contents: "A later download of that list with an earlier date",
        has_secrets: false,
        loss: "After a start, its revocations are unknown until its server responds",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "revocation-lists/*.partial.crl",
        contents: "A later download that cannot replace that list, such as one that is dated ahead",
        has_secrets: false,
        loss: "After a start, its revocations are unknown until its server responds",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "rollouts.json",
        contents: "The aborts of rollouts, and the rollout that the node serves",
        has_secrets: false,
        loss: "An abort that neither the store nor a peer has is undone",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::ROLLOUTS,
    },
    NodeFile {
        name: "sessions",
        contents: "The sessions and logouts of `openid-connect` and `session`. Only its cookie decrypts a session",
        has_secrets: false,
        loss: "Sessions that no peer has need a new login, and logouts that no peer has are undone",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::SESSIONS,
    },
    NodeFile {
        name: "sessions.incomplete",
        contents: "Nothing. It exists while `sessions` lacks a logout, so that the next start ends all older sessions",
        has_secrets: false,
        loss: "A restart undoes that logout",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::SESSIONS,
    },
    default_certificate("ssl/admin-default.crt"),
    default_key("ssl/admin-default.key"),
    default_certificate("ssl/admin_gui-default.crt"),
    default_key("ssl/admin_gui-default.key"),
    default_certificate("ssl/proxy-default.crt"),
    default_key("ssl/proxy-default.key"),
    default_certificate("ssl/status-default.crt"),
    default_key("ssl/status-default.key"),
    NodeFile {
        name: "strict.json",
        contents: "The shares of the node in strict limits, and its permits after a regular stop",
        has_secrets: false,
        loss: "The permits of the node in the current windows are lost",
        backups: &[],
        problem: DiskProblem::STRICT,
    },
    NodeFile {
        name: "target-health.json",
        contents: "The targets that operators have marked as healthy or unhealthy",
        has_secrets: false,
        loss: "A target gets requests again, unless a peer has its mark",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "tidegate.redb",
        contents: "With `database = embedded`: all entities",
        has_secrets: true,
        loss: "The node gets the configuration from its peers. Without peers, it is empty",
        backups: &[Backup::Export, Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    },
    NodeFile {
        name: "usage/*",
        contents: "The usage that `metering` has recorded on all nodes. A `*.stub` stands for a file that only \
                   PostgreSQL has now",
        has_secrets: false,
        loss: "Reports lack the usage that neither a peer nor PostgreSQL has",
        backups: &[Backup::PrefixCopy, Backup::PostgresDump],
        problem: DiskProblem::USAGE,
    },
];

const fn default_certificate(name: &'static str) -> NodeFile {
    NodeFile {
        name,
        contents: "The self-signed certificate of a TLS listener for which none is configured",
        has_secrets: false,
        loss: "The next start creates another certificate",
        backups: &[Backup::PrefixCopy],
        problem: DiskProblem::PREFIX,
    }
}

const fn default_key(name: &'static str) -> NodeFile {
    NodeFile { contents: "The private key of that certificate", has_secrets: true, ..default_certificate(name) }
}
