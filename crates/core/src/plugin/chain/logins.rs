//! What the logins of a chain do even if their conditions are false: they hide and redact their credentials, and answer
//! their own requests.

use std::sync::Arc;

use crate::plugin::chain::candidates::Candidates;
use crate::plugin::chain::conditions::OnRoute;
use crate::plugin::chain::{ChainRun, Instance, PluginChain};
use crate::plugin::entry::credential_names::CredentialNames;
use crate::plugin::trace::recorder::{ExchangePart, TracedPhase};
use crate::plugin::{Exchange, LoginPlugin, Step};

impl PluginChain {
    /// Returns the names under which the logins of the chain look for credentials, including the skipped logins.
    #[inline]
    pub fn credential_names(&self) -> &CredentialNames {
        &self.credential_names
    }

    /// Takes the turn of an instance whose condition is false. The error is the step with which a login handles a request
    /// of its own.
    pub(super) fn access_skipped(
        &self,
        position: usize,
        instance: &Instance,
        exchange: &mut Exchange<'_>,
        run: &mut ChainRun,
    ) -> Result<(), Box<Step>> {
        let Some(login) = acting_login(instance) else { return Ok(()) };
        let has_later_login = self.has_later_login(exchange, run);
        exchange.trace.begin(ExchangePart::Plugin(TracedPhase::Access, position));
        match login.access_skipped(exchange, has_later_login) {
            Step::Continue => exchange.trace.end(),
            step => return Err(Box::new(step)),
        }
        Ok(())
    }

    /// Whether a login whose turn is still to come would run for the request as it is now.
    fn has_later_login(&self, exchange: &Exchange<'_>, run: &mut ChainRun) -> bool {
        (run.next..).map_while(|number| self.turn(number)).any(|(_, plugin)| {
            let login = plugin.any_consumer.as_deref().filter(|instance| instance.plugin.as_login().is_some());
            match login.map(|login| plugin.on_route(login)) {
                None | Some(OnRoute::Skipped(_)) => false,
                Some(OnRoute::Runs) => true,
                Some(OnRoute::Pending(condition)) => condition.runs_in(exchange, &mut run.condition_cost) != Ok(false),
            }
        })
    }
}

impl Candidates {
    /// Returns the instances that can run on this route, and the skipped logins that still act.
    pub(super) fn acting(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.instances().filter(|instance| !self.skips(instance) || acting_login(instance).is_some())
    }

    /// Collects the names of all logins. A login runs before the consumer is known, so no consumer has an instance of its own.
    pub(super) fn credential_names(plugins: &[Self]) -> CredentialNames {
        let mut names = CredentialNames::default();
        for login in plugins.iter().filter_map(|plugin| plugin.any_consumer.as_ref()?.plugin.as_login()) {
            login.add_credential_names(&mut names);
        }
        names
    }
}

fn acting_login(instance: &Instance) -> Option<&dyn LoginPlugin> {
    instance.plugin.as_login().filter(|login| login.acts_if_skipped())
}
