//! Declares the problems that a node can report. `docs/reference/problems.md` follows from the declarations.

/// A sort of problem. The texts are Markdown.
#[derive(Debug)]
pub struct ProblemDeclaration {
    /// Stable from its first release on.
    pub code: &'static str,
    pub meaning: &'static str,
    pub way_out: &'static str,
}

/// Defines a constant for each code, and the list `PROBLEMS`.
macro_rules! declare {
    ($($name:ident = $code:literal { meaning: $meaning:literal, way_out: $way_out:expr, })*) => {
        $(
            #[doc = $meaning]
            pub const $name: &str = $code;
        )*

        /// All problems, in order of their codes.
        pub static PROBLEMS: &[ProblemDeclaration] =
            &[$(ProblemDeclaration { code: $name, meaning: $meaning, way_out: $way_out }),*];
    };
}

const REPAIR_DISK: &str = "Free some space, make the volume writable, or repair it";

declare! {
    BLOCKS_IGNORED = "blocks_ignored" {
        meaning: "The configuration has blocks, and nodes of an earlier version admit the blocked clients. The sentence \
                  names these nodes",
        way_out: "Upgrade the nodes. They have stored the blocks, and enforce them from then on",
    }
    BUFFERING_FULL = "buffering_full" {
        meaning: "In at least 5 of the last 20 s, bodies have found no room in memory or under `prefix`. Their rest is \
                  streamed, so slow clients occupy their services",
        way_out: "Put `prefix` on a larger disk, which must be writable and no tmpfs, or free some space",
    }
    BUILD_FAILED = "build_failed" {
        meaning: "The node cannot build an entity, for example because `{vault://env/x}` refers to a variable that it \
                  lacks. Requests that need the entity fail there. The sentence names the entity, and the log the reason",
        way_out: "Set the variable and restart the node, or correct or delete the entity",
    }
    CLOCK_SKEW = "clock_skew" {
        meaning: "The clock of this node or of a peer is more than 500 ms off. The sentence names the node and the \
                  difference",
        way_out: "Synchronize all clocks, for example with NTP",
    }
    CLUSTER_LISTEN_OFF = "cluster_listen_off" {
        meaning: "The node has a secret or certificate files, but `cluster_listen` is `off`. Kong's Helm chart sets \
                  that",
        way_out: "Set `cluster_listen` to an address",
    }
    CONDITIONS_IGNORED = "conditions_ignored" {
        meaning: "Plugins have conditions, and nodes older than 0.5.0 run these plugins for every request. A change of \
                  such a plugin through one of these nodes removes its condition. The sentence names the nodes",
        way_out: "Upgrade the nodes. They have stored the conditions, and apply them from then on",
    }
    CONFIGURATIONS_DIFFER = "configurations_differ" {
        meaning: "Nodes with `database = off` have different configurations, and no node has loaded one for 5 minutes. \
                  A key that was removed on one node may be valid on another. The sentence names the groups of nodes",
        way_out: "Give all nodes the same file and run `tidegate reload`, or send the same `POST /config` to each",
    }
    CONFLICTS = "conflicts" {
        meaning: "Nodes with the embedded store have accepted \
                  [conflicting writes](cluster.md#how-are-conflicting-changes-resolved): an entity refers to a \
                  deleted one, or several entities have one name, of which a block or a deletion reaches only one",
        way_out: "List the entities with `GET /cluster/conflicts`, and rename, correct or delete them by their ids",
    }
    COUNTERS_FULL = "counters_full" {
        meaning: "Within the last ten minutes, the tables of rate limits had no room, and the node dropped the smallest \
                  counts. Their clients may exceed their limits",
        way_out: "Give the node more memory. Increase `limit_counters_max` only if the sentence advises it",
    }
    COUNTS_ALONE = "counts_alone" {
        meaning: "The node has no cluster, but a limit has the policy or strategy `redis`; or, with a `database` \
                  other than `embedded`, it has `cluster` or is a `quota`. Each node admits the whole limit",
        way_out: "Connect the nodes with `cluster_secret` and `cluster_seeds`",
    }
    COUNTS_DATABASE = "counts_database" {
        meaning: "The node cannot store the counts of rate limits in PostgreSQL. It keeps counting, and tries again",
        way_out: "Repair the database, and keep the nodes or their disks until then",
    }
    COUNTS_DISK = "counts_disk" {
        meaning: "The node cannot write the file `counts`. It keeps counting, and tries again",
        way_out: REPAIR_DISK,
    }
    DAMAGED_FILE = "damaged_file" {
        meaning: "The node could not read all of `counts`, `sessions`, `key-uses`, `credits.json`, `acme.json`, \
                  `billing-anchors.json`, `quota-messages.json` or `target-health.json`, and has kept the file as \
                  `NAME.damaged`",
        way_out: "Check what is missing, and delete the copy. If `counts` was only unreadable, you can stop the node \
                  and rename the copy back, which discards the counts since its start that no peer has",
    }
    DATABASE_NOT_CHOSEN = "database_not_chosen" {
        meaning: "The node has settings of PostgreSQL, but no setting `database`, so it uses the embedded store",
        way_out: "Set `database` to `postgres` or to `embedded`",
    }
    DATABASE_UNREACHABLE = "database_unreachable" {
        meaning: "The last access of the node to its database has failed. It serves the configuration that it has",
        way_out: "Remove the cause that the log names",
    }
    KONG_CHANGED = "kong_changed" {
        meaning: "Kong's tables have changes that no import has brought. A key that was revoked in Kong may still be \
                  valid here",
        way_out: "List the changes with `tidegate migrations import-kong --dry-run`, and import them \
                  with `tidegate migrations deploy`",
    }
    KONG_NOT_IMPORTED = "kong_not_imported" {
        meaning: "The node has no configuration, and its database has the tables of a Kong. All requests get 404",
        way_out: "Run `tidegate migrations import-kong`, or write a configuration",
    }
    LINK_BROKEN = "link_broken" {
        meaning: "Two nodes run, but reach each other only through other members. The sentence names both",
        way_out: "Let UDP pass between them in both directions, or run `tidegate cluster leave` on one of them",
    }
    MEMORY_LOW = "memory_low" {
        meaning: "The configuration is close to the most that a member can hold, or that member uses nearly all of its \
                  memory. [Writes that add to it](node.md#when-is-a-write-refused-for-lack-of-memory) will be refused",
        way_out: "Give the nodes more memory, or delete entities",
    }
    NO_SEEDS = "no_seeds" {
        meaning: "The node has a secret or certificate files but no `cluster_seeds`, and no node has connected within \
                  10 s of the start",
        way_out: "Set `cluster_seeds`",
    }
    NODE_FULL = "node_full" {
        meaning: "Within the last 20 s, the node has refused requests or connections, or left them waiting, for lack of \
                  CPU time, connections or memory. The sentence names the resource",
        way_out: "Repair a service that is slow, limit a client that sends too much, or add nodes or use larger ones",
    }
    NODES_DEAD = "nodes_dead" {
        meaning: "Nodes that have neither left nor been removed do not answer. They have failed, or the cluster is \
                  split",
        way_out: "Start them or repair their network. For each that is gone for good, run the command \
                  `tidegate cluster remove` in the sentence",
    }
    NOT_CAUGHT_UP = "not_caught_up" {
        meaning: "The node has started from its disk without the database or a current peer, and may accept \
                  credentials that were revoked meanwhile",
        way_out: "Check that the database and the peers run and can be reached. Remove those that are gone for good",
    }
    OTHER_DATABASE = "other_database" {
        meaning: "Alive nodes use another PostgreSQL database. This is normal during a move",
        way_out: "Give all nodes the same database",
    }
    PLUGIN_MISSING = "plugin_missing" {
        meaning: "Nodes lack a plugin that has enabled instances: a custom one, or one that only a newer release bundles. \
                  Its requests fail there",
        way_out: "Upgrade those nodes or install the plugin there, or disable its instances",
    }
    PREFIX_DISK = "prefix_disk" {
        meaning: "The node cannot write a file that has no code of its own. The sentence names the file and the cause",
        way_out: REPAIR_DISK,
    }
    QUOTA_MESSAGES = "quota_messages" {
        meaning: "The receiver of quota webhooks fails. The sentence names the plugin and the reason",
        way_out: "Repair the receiver, or correct its address in the plugin's config",
    }
    QUOTA_RECEIVER = "quota_receiver" {
        meaning: "The node sends no webhooks of a `quota`: a reference in `notify` has no valid value, or the receiver \
                  has responded with status 410 or a long `Retry-After`. The limits still apply",
        way_out: "Set the variable and restart the node, or repair the receiver and write the plugin again",
    }
    REFUSED = "refused" {
        meaning: "The handshake with a seed or a member fails: the secret, the certificates, `database` or the \
                  protocol version differ, or two nodes have the same `node_id`",
        way_out: "Correct the setting that the sentence names",
    }
    RELOAD_FAILED = "reload_failed" {
        meaning: "SIGHUP has not applied all changes",
        way_out: "Run `tidegate reload`. It prints why, and ends the problem when it succeeds",
    }
    ROLLOUTS_UNSAVED = "rollouts_unsaved" {
        meaning: "The node cannot write the file `rollouts.json`, so a restart may lose the abort of a rollout",
        way_out: REPAIR_DISK,
    }
    SEEDS_MISSING = "seeds_missing" {
        meaning: "For a minute, `cluster_seeds` has listed an address that belongs to no member. The cluster may be split",
        way_out: "Start the node or repair its network. If no node belongs there, correct the seeds or their DNS \
                  records, or run `tidegate cluster remove` with the address",
    }
    SEEDS_UNREACHABLE = "seeds_unreachable" {
        meaning: "No seed has responded within 10 s of the start. The node serves alone and keeps trying. This is \
                  normal for the first node until the second one starts",
        way_out: "Check `cluster_seeds`, and that UDP reaches the port of `cluster_listen`",
    }
    SEEDS_WITHOUT_SECRET = "seeds_without_secret" {
        meaning: "`cluster_seeds` has no effect without `cluster_secret` or certificate files",
        way_out: "Set the same `cluster_secret` on all nodes",
    }
    SESSIONS_DISK = "sessions_disk" {
        meaning: "The node cannot write the file `sessions`, so a restart may lose sessions and logouts",
        way_out: REPAIR_DISK,
    }
    SETTINGS_DIFFER = "settings_differ" {
        meaning: "Alive nodes differ in a setting that decides which route or plugins a request gets, such as \
                  `router_flavor`. This is normal while you change the setting. The sentence names the nodes and their values",
        way_out: "Give all nodes the same value, and run `tidegate reload`",
    }
    STRICT_DISK = "strict_disk" {
        meaning: "The node cannot write `strict.json` or `leases`, so strict limits may refuse requests",
        way_out: REPAIR_DISK,
    }
    STRICT_RIGHTS_MISSING = "strict_rights_missing" {
        meaning: "The connected nodes have only a part of the permits of strict limits in a current window",
        way_out: "If the sentence names links, let UDP pass on them. Otherwise start the absent nodes. If they are gone, \
                  remove them, and start nodes with their disks or run `tidegate limits reclaim`",
    }
    STRICT_TABLE_FULL = "strict_table_full" {
        meaning: "Strict limits refuse further consumers or client IPs. A node has a quarter of `limit_counters_max` \
                  for them, and 131,072 at least if that setting is as large. It transfers permits for 65,536 counters",
        way_out: "Increase `limit_counters_max`",
    }
    STRICT_TIMED_OUT = "strict_timed_out" {
        meaning: "Within the last minute, permits did not arrive within `strict_wait_ms`, or the disk did not record \
                  them in time",
        way_out: "Check the connections between the nodes and the speed of the disk, or increase `strict_wait_ms`",
    }
    STRICT_UNCONFIRMED = "strict_unconfirmed" {
        meaning: "A restarted node reaches neither the database nor most nodes, so it may have been removed. Strict \
                  limits refuse requests in new windows, and all requests until it reaches one peer",
        way_out: "Start the database or the other nodes, or repair the network",
    }
    STRICT_WEIGHTS = "strict_weights" {
        meaning: "Strict limits have no weights, nodes have not confirmed them, or the clock is wrong",
        way_out: "Create the weights, start or remove a node, or set the clock, as the sentence says",
    }
    TASK_FAILED = "task_failed" {
        meaning: "A background task has panicked, and was started again. The problem ends after 10 minutes without \
                  another panic",
        way_out: "Restart the node if the problem stays, and report the panic in its log",
    }
    USAGE_DAMAGED = "usage_damaged" {
        meaning: "A file in the folder `usage` is damaged or gone, or the database has lost an old day, and no other \
                  copy has supplied it yet. That day is not final",
        way_out: "[Restore the file, or accept the loss](../limits/metering.md#a-damaged-file)",
    }
    USAGE_DATABASE = "usage_database" {
        meaning: "The node cannot store usage in PostgreSQL. It keeps counting, and tries again",
        way_out: "Repair the database, and keep the nodes or their disks until then",
    }
    USAGE_DISK = "usage_disk" {
        meaning: "The node cannot write to the folder `usage`. It keeps counting, and tries again",
        way_out: REPAIR_DISK,
    }
    VOLUME_LOW = "volume_low" {
        meaning: "The volume of a member is 80 % full and has less than 2 GiB free, or has barely room for another copy \
                  of the local snapshot or of `counts`",
        way_out: "Extend the volume, or free some space",
    }
}
