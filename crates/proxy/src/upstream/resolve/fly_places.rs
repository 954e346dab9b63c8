//! Asks the DNS of Fly.io where the Machines of an app run.
//!
//! The TXT records `regions.APP.internal` and `vms.APP.internal` list the regions and the Machines, and each of these has
//! a name for its addresses. Both lists are read, because Fly gathers them from all regions, and either can be partial.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use futures_util::{StreamExt, stream};
use tidegate_core::balancer::places::{AddressPlace, AppPlaces};

use crate::upstream::resolve::name_service::{NameService, ResolveError};

/// Maximum number of regions, and of Machines, whose names one search resolves.
const NAMES_MAX: usize = 250;
/// Maximum number of names that are resolved at once.
const NAMES_AT_ONCE: usize = 32;
/// Time limit of each query. Short, because new addresses wait for the search.
const QUERY_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Returns the places of an app, except for the Machines in `known`. `NotFound`: this is not the DNS of Fly.io.
pub(super) async fn search(service: &dyn NameService, app: &str, known: &AppPlaces) -> Result<AppPlaces, ResolveError> {
    let lists = [format!("regions.{app}.internal."), format!("vms.{app}.internal.")];
    let (regions, machines) = match join(in_time(service.text(&lists[0])), in_time(service.text(&lists[1]))).await {
        (Err(ResolveError::NotFound), Err(error)) | (Err(error), Err(_)) => return Err(error),
        (regions, machines) => (regions.unwrap_or_default(), machines.unwrap_or_default()),
    };
    let regions = entries(&regions).map(|(region, _)| place(Some(region), None));
    let is_known = |id: &str| known.values().any(|it| it.machine.as_deref() == Some(id) && it.region.is_some());
    let machines = entries(&machines)
        .filter(|(machine, _)| !is_known(machine))
        .map(|(machine, region)| place(region, Some(machine)));
    let names = regions.take(NAMES_MAX).chain(machines.take(NAMES_MAX));
    let found = addresses_at(service, app, names.collect()).await;
    let mut places = known.clone();
    for (ip, AddressPlace { region, machine }) in
        found.iter().flat_map(|(ips, place)| ips.iter().map(move |ip| (ip, place)))
    {
        let place = places.entry(*ip).or_default();
        place.region = region.clone().or(place.region.take());
        place.machine = machine.clone().or(place.machine.take());
    }
    Ok(places)
}

/// Returns the addresses of each place: those of its Machine, or else of its region. A failed query gives none.
pub(super) async fn addresses_at(
    service: &dyn NameService,
    app: &str,
    places: Vec<AddressPlace>,
) -> Vec<(Vec<IpAddr>, AddressPlace)> {
    let resolve = |place: AddressPlace| async move {
        let name = match &place.machine {
            Some(machine) => format!("{machine}.vm.{app}.internal."),
            None => format!("{}.{app}.internal.", place.region.as_deref().unwrap_or_default()),
        };
        let found = in_time(service.machines(&name)).await;
        let ips: Vec<_> = found.iter().flat_map(|found| found.addresses.iter().map(|address| address.ip)).collect();
        (ips, place)
    };
    stream::iter(places).map(resolve).buffered(NAMES_AT_ONCE).collect().await
}

pub(super) async fn in_time<T>(query: impl Future<Output = Result<T, ResolveError>>) -> Result<T, ResolveError> {
    tokio::time::timeout(QUERY_TIMEOUT, query).await.unwrap_or_else(|_| Err(ResolveError::Failed("timeout".into())))
}

/// Returns the one or two words of each entry of a list such as `3d8d9fe0 fra,e2865641 iad`.
fn entries(list: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    list.split(',').filter_map(|entry| {
        let mut words = entry.split(|it: char| !it.is_ascii_alphanumeric() && it != '-').filter(|it| !it.is_empty());
        Some((words.next()?, words.next()))
    })
}

fn place(region: Option<&str>, machine: Option<&str>) -> AddressPlace {
    AddressPlace { region: region.map(Arc::from), machine: machine.map(Arc::from) }
}
