//! Reads OpenAPI documents, for two purposes: `import` turns a document into services and routes, and `api` turns it
//! into the rules by which the plugin `oas-validation` checks requests. Nothing here uses a socket or fetches a file.
//!
//! | module | job |
//! |---|---|
//! | `json` | A strict reader of JSON, for documents and for requests |
//! | `document` | The parts of a document: references, servers, paths and operations |
//! | `schema` | Compiles JSON Schemas, and validates a value within a bound on the work |
//! | `request` | The rules of one operation: decodes its parameters and its body, and validates them |
//! | `api`, `route` | Make such rules from a document, or from the config of `request-validator` |
//! | `plugins` | `oas-validation` and `request-validator` |
//! | `import` | `tidegate config from-openapi` |

mod api;
mod document;
pub mod import;
mod json;
pub mod plugins;
mod request;
mod route;
mod schema;
