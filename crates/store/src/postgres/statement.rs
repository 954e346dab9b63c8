//! A statement that is prepared now and sent later, together with others.

use tokio_postgres::Client;
use tokio_postgres::types::{ToSql, Type};

/// One statement with its parameters.
pub struct Statement {
    sql: &'static str,
    parameters: Vec<(Box<dyn ToSql + Send + Sync>, Type)>,
}

impl Statement {
    pub fn new(sql: &'static str) -> Self {
        Self { sql, parameters: Vec::new() }
    }

    /// Adds a parameter.
    pub fn with(mut self, value: impl ToSql + Send + Sync + 'static, kind: Type) -> Self {
        self.parameters.push((Box::new(value), kind));
        self
    }

    pub async fn run(&self, client: &Client) -> Result<u64, tokio_postgres::Error> {
        let parameters: Vec<(&(dyn ToSql + Sync), Type)> =
            self.parameters.iter().map(|(value, kind)| (&**value as &(dyn ToSql + Sync), kind.clone())).collect();
        client.execute_typed(self.sql, &parameters).await
    }
}
