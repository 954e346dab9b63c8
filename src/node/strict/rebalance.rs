//! Takes the steps by which this node gives surplus shares and freed shares to peers; `tidegate_limits::escrow` lists
//! them.

use std::time::Duration;

use tidegate_limits::escrow::Receipt;

use crate::node::strict::context::StrictContext;
use crate::node::strict::{handoff, peers};

/// Interval at which the shares are compared with the weights.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn give(context: &StrictContext) {
    let mut is_needed = context.is_needed.subscribe();
    while context.has_mesh && is_needed.wait_for(|is_needed| *is_needed).await.is_ok() {
        tokio::time::sleep(INTERVAL).await;
        let has_surplus = context.escrow.read(|escrow, now| escrow.has_surplus(now));
        let survey = if has_surplus { Some(peers::survey(context).await) } else { None };

        let Ok(_permit) = context.transit.acquire().await else { return };
        if let Some(survey) = survey {
            context.escrow.change(|escrow, now| escrow.prepare_gift(&survey.shares, now));
            context.until(INTERVAL, |escrow, _| escrow.is_durable().then_some(())).await;
        }
        if let Some(delivery) = context.escrow.change(|escrow, _| escrow.next_delivery()) {
            let receipt = match delivery.parcel.to_bytes() {
                Some(packed) => handoff::send(context, &packed, std::slice::from_ref(&delivery.peer)).await,
                None => Receipt::Refused,
            };
            context.escrow.change(|escrow, now| escrow.delivered(delivery, receipt, now));
        }
    }
}
