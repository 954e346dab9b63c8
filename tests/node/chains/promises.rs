//! A configured plugin, and what it promises. The laws hold the plugin to these promises in any company.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::chains::requests::Facet;

#[derive(Serialize, Deserialize)]
#[serde(bound(deserialize = "'de: 'static"))]
pub struct Instance {
    pub config: Value,
    pub promises: Vec<Promise>,
    /// Add what the plugin looks for to requests, such as credentials.
    #[serde(skip)]
    pub facets: Vec<Facet>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Promise {
    /// Refuses some requests, whatever other plugins do.
    Guards,
    /// Refuses some requests by an input that earlier plugins may supply.
    GuardsBy(Input),
    /// Exists to supply or rewrite this input of later plugins.
    Supplies(Input),
    /// Refuses all requests after this number.
    Admits(usize),
    /// Refuses all requests that contain this value.
    Forbids(&'static str),
    /// Removes the part of requests that has this value.
    HidesFromService(Part, &'static str),
    /// Removes the part of responses that has this value.
    HidesFromClient(Part, &'static str),
    /// Copies the members of a form to the query, as Kong does for the method GET. Later plugins see them as arguments.
    CopiesFormToQuery,
    /// Calls the service itself, so that no later plugin sees the request.
    CallsService,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    Consumer,
    Body,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Part {
    Header,
    Argument,
    Member,
}

impl Instance {
    pub fn new(config: Value) -> Self {
        Self { config, promises: Vec::new(), facets: Vec::new() }
    }

    pub fn promise(self, promise: Promise) -> Self {
        self.promise_if(true, promise)
    }

    pub fn promise_if(mut self, condition: bool, promise: Promise) -> Self {
        self.promises.extend(condition.then_some(promise));
        self
    }

    pub fn facet(mut self, facet: Facet) -> Self {
        self.facets.push(facet);
        self
    }
}
