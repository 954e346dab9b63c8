//! Host names and regions of Fly.io.

/// The regions of the United States, also the retired ones.
const US: [&str; 12] = ["atl", "bos", "den", "dfw", "ewr", "iad", "lax", "mia", "ord", "phx", "sea", "sjc"];

/// Returns the app of a lower-case name for Machines in the private network, such as `shop.internal` or
/// `web.process.shop.internal`.
pub fn app_of(host: &str) -> Option<&str> {
    let labels: Vec<&str> = host.trim_end_matches('.').strip_suffix(".internal")?.split('.').collect();
    match labels[..] {
        [region, app] if is_region(region) || region == "global" => Some(app),
        [app] | [_, "vm" | "process", app] | [_, "nearest", "of", app] | [_, _, "kv", "_metadata", app] => Some(app),
        _ => None,
    }
}

/// Whether requests to a host pass the proxy of Fly.io.
pub fn is_proxied(host: &str) -> bool {
    let host = host.trim_end_matches('.').as_bytes();
    [&b".flycast"[..], b".fly.dev"]
        .iter()
        .any(|end| host[host.len().saturating_sub(end.len())..].eq_ignore_ascii_case(end))
}

/// Whether a label has the form of a region's code.
pub fn is_region(label: &str) -> bool {
    label.len() == 3 && label.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// Whether `area` is this region, or a name for a group of regions that includes it.
pub fn area_includes(area: &str, region: &str) -> bool {
    area == region
        || match area {
            "any" => true,
            "apac" => ["bom", "hkg", "nrt", "sin", "syd"].contains(&region),
            "eu" => ["ams", "arn", "cdg", "fra", "lhr", "mad", "otp", "waw"].contains(&region),
            "na" => US.contains(&region) || ["gdl", "qro", "yul", "yyz"].contains(&region),
            "sa" => ["bog", "eze", "gig", "gru", "scl"].contains(&region),
            "us" | "usa" => US.contains(&region),
            _ => false,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_machines_have_an_app() {
        for prefix in ["", "fra.", "global.", "3d8d.vm.", "web.process.", "top2.nearest.of.", "a.b.kv._metadata."] {
            assert_eq!(app_of(&format!("{prefix}shop.internal")), Some("shop"), "{prefix}");
        }
        assert_eq!(app_of("shop.internal."), Some("shop"));
        for host in ["internal", "shop.flycast", "host.docker.internal", "a.c.project.internal"] {
            assert_eq!(app_of(host), None, "{host}");
        }
    }

    #[test]
    fn flycast_and_public_names_pass_the_proxy() {
        let hosts = ["shop.flycast", "Shop.FLYCAST.", "shop.fly.dev", "flycast", "butterfly.dev", "shop.internal"];
        assert_eq!(hosts.map(is_proxied), [true, true, true, false, false, false]);
    }
}
