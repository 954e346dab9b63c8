//! Replaces the process of a node without closing its ports.
//!
//! The files, the id and the permits of a node have one owner at a time. So the old process *releases* the node, and
//! the successor starts it from the files. Meanwhile new connections wait in the kernel's queues, because the listening
//! sockets stay open. That pause is short, because all work that grows with the configuration comes before it. Not two
//! nodes at once: strict limits, sessions and the embedded store would each need a second protocol.
//!
//! 1. The `successor` checks its settings, gets the configuration from the `lender`, and compiles it. The old process
//!    still serves.
//! 2. The old process stops accepting, saves, and passes its `node_ownership`: the lock of the prefix, and the sockets.
//! 3. The successor reads what has changed since step 1, and opens the proxy without waiting for peers. If it fails
//!    instead, the old process starts the node again.
//! 4. The running requests of the old process drain. It keeps nothing else, and decides no limit: `late_counts` brings
//!    what they ask for, count and give back to the owner of the node.
//! 5. The old process ends. If a supervisor would take that for the end of the node, it stays as a `stand_in`.

pub(super) mod late_counts;
pub(super) mod late_folder;
pub(super) mod late_receiver;
pub(super) mod late_sender;
pub(super) mod lender;
pub(crate) mod node_ownership;
pub(crate) mod protocol;
pub(crate) mod stand_in;
pub(super) mod successor;
