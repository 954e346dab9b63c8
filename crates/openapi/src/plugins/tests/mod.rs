mod bodies;
mod calls;
mod documents;
mod parameters;
mod random;
mod routes;
