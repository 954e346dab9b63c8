//! Items of earlier releases that the program no longer uses. They count each IPv6 address alone.

use tidegate_core::plugin::Exchange;

use crate::limiting::subject::{Identifier, Ipv6Prefix, LimitBy};

#[doc(hidden)]
impl LimitBy {
    pub fn identifier(&self, exchange: &Exchange<'_>) -> Identifier {
        self.identifier_with(exchange, Ipv6Prefix::default())
    }

    pub fn display_name(&self, exchange: &Exchange<'_>) -> (&'static str, String) {
        self.display_name_with(exchange, Ipv6Prefix::default())
    }
}

pub mod identifier {
    use tidegate_core::plugin::Exchange;
    use uuid::Uuid;

    use crate::limiting::selector::CounterSelector;
    use crate::limiting::subject::{Ipv6Prefix, LimitBy};

    /// A `CounterSelector` without a prefix.
    pub struct SubjectSelector {
        pub namespace: Uuid,
        pub attributes: Vec<LimitBy>,
    }

    impl SubjectSelector {
        pub fn subject(&self, exchange: &Exchange<'_>) -> u64 {
            self.selector().subject(exchange)
        }

        pub fn forward_only_subject(&self, exchange: &mut Exchange<'_>) {
            self.selector().forward_only_subject(exchange);
        }

        pub fn display_name(&self, exchange: &Exchange<'_>) -> (&'static str, String) {
            self.selector().display_name(exchange)
        }

        pub fn kinds(&self, exchange: &Exchange<'_>) -> Vec<&'static str> {
            self.selector().kinds(exchange)
        }

        pub fn set_consumer_group(&mut self, id: Uuid) {
            let mut selector = self.selector();
            selector.set_consumer_group(id);
            self.attributes = selector.attributes;
        }

        fn selector(&self) -> CounterSelector {
            let attributes = self.attributes.clone();
            CounterSelector { namespace: self.namespace, attributes, ipv6_prefix: Ipv6Prefix::default() }
        }
    }
}
