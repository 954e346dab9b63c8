//! Memory that a part of an exchange holds, counted towards the memory of its client connection.

use std::rc::Rc;

use crate::exchange::connection::ClientConnection;

/// Counts memory until it is dropped.
pub struct HeldMemory {
    connection: Rc<ClientConnection>,
    bytes: usize,
}

impl HeldMemory {
    pub fn new(connection: &Rc<ClientConnection>, bytes: usize) -> Self {
        connection.open.change_held(0, bytes);
        Self { connection: Rc::clone(connection), bytes }
    }
}

impl Drop for HeldMemory {
    fn drop(&mut self) {
        self.connection.open.change_held(self.bytes, 0);
    }
}
