//! Checks what the warnings and `GET /debug/routes` claim, by sending their example requests.

use serde_json::Value;

use crate::holes::gateway::{Arrival, Gateway, Outcome};
use crate::holes::probes::Request;

pub const EXAMPLE: &str = "(example: ";
pub const LIKE: &str = "like the protected request ";

/// The result of the checks of one configuration.
#[derive(Default)]
pub struct Claims {
    /// The pairs of requests that prove a hole.
    pub proofs: Vec<[Request; 2]>,
    /// A sentence for each false claim.
    pub faults: Vec<String>,
    /// Whether a row of `GET /debug/routes` has an element in `exposes`.
    pub is_listed: bool,
}

impl Claims {
    pub fn check_warning(&mut self, gateway: &mut Gateway, warning: &str) {
        if let Err(fault) = self.try_warning(gateway, warning) {
            self.faults.push(format!("false warning: {fault}: {warning}"));
        }
    }

    pub fn check_list(&mut self, gateway: &mut Gateway) {
        let list = gateway.read("/debug/routes");
        for element in list["data"].as_array().unwrap().iter().filter_map(|row| row["exposes"].as_array()).flatten() {
            self.is_listed = true;
            if let Err(fault) = self.try_element(gateway, element) {
                self.faults.push(format!("false element of exposes: {fault}: {element}"));
            }
        }
    }

    fn try_warning(&mut self, gateway: &mut Gateway, warning: &str) -> Result<(), String> {
        let example = warning.split_once(EXAMPLE).and_then(|(_, rest)| Request::parse(rest.split_once(')')?.0));
        let example = example.ok_or("the example is unreadable")?;
        let Some((_, rest)) = warning.split_once(LIKE) else { return open_arrival(gateway, &example).map(drop) };

        let like = Request::parse(rest.split(": ").next().unwrap()).ok_or("the protected request is unreadable")?;
        let arrival = self.prove(gateway, example, like)?;
        match warning.split_once("that request as ") {
            Some((_, rest)) if !rest.starts_with(&format!("{}, ", arrival.path)) => Err(format!("it has {arrival:?}")),
            _ => Ok(()),
        }
    }

    fn try_element(&mut self, gateway: &mut Gateway, element: &Value) -> Result<(), String> {
        let text = |pointer: &str| {
            let text = element.pointer(pointer).and_then(Value::as_str).filter(|text| !text.is_empty());
            text.ok_or_else(|| format!("{pointer} is missing"))
        };
        for pointer in ["/route/id", "/route/name", "/plugin", "/fix"] {
            text(pointer)?;
        }

        let example = Request::parse(text("/example")?).ok_or("the example is unreadable")?;
        let like = Request::parse(text("/like")?).ok_or("the protected request is unreadable")?;
        let arrival = self.prove(gateway, example, like)?;
        if arrival.path == text("/path")? { Ok(()) } else { Err(format!("it has {arrival:?}")) }
    }

    fn prove(&mut self, gateway: &mut Gateway, example: Request, like: Request) -> Result<Arrival, String> {
        let arrival = open_arrival(gateway, &example)?;
        let outcome = gateway.outcome(&like);
        if outcome != Outcome::Protected(arrival.clone()) {
            return Err(format!("{example} has {arrival:?}, but {like} is {outcome:?}"));
        }
        self.proofs.push([example, like]);
        Ok(arrival)
    }
}

fn open_arrival(gateway: &mut Gateway, example: &Request) -> Result<Arrival, String> {
    match gateway.outcome(example) {
        Outcome::Open(arrival) => Ok(arrival),
        other => Err(format!("{example} is {other:?}")),
    }
}
