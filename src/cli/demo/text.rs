//! The entities that the demo creates, and the instructions that it prints.

use std::fmt::Write;
use std::path::Path;

use crate::cli::demo::ports::RegionPorts;
use crate::cli::demo::region::DemoRegion;

/// The name of the rollout that the user starts.
pub(super) const DRAFT: &str = "rename-header";

/// The upstream `hello`. Nodes prefer the target in their own region, and check all targets every second.
const UPSTREAM: &str = "name=hello&tags=locality:nearest\
    &healthchecks.active.healthy.interval=1&healthchecks.active.healthy.successes=1\
    &healthchecks.active.unhealthy.interval=1&healthchecks.active.unhealthy.tcp_failures=1\
    &healthchecks.active.unhealthy.timeouts=3";

/// The limit of the route `search`: 10 requests of an address within any 10 s.
const SLIDING_LIMIT: &str = "name=rate-limiting-advanced&config.limit[]=10&config.window_size[]=10\
    &config.identifier=ip&config.strategy=cluster&config.sync_rate=0&config.disable_penalty=true";
/// The limit of the route `login`: never more than 5 requests of an address in an hour.
const STRICT_LIMIT: &str =
    "name=rate-limiting&config.hour=5&config.limit_by=ip&config.policy=cluster&config.guarantee=strict";

/// Keeps the clients of the open routes from forging the headers in which `key-auth` names a consumer to the same app.
const NO_IDENTITY: &str = "name=request-transformer&config.remove.headers[]=X-Consumer-ID\
    &config.remove.headers[]=X-Consumer-Custom-ID&config.remove.headers[]=X-Consumer-Username\
    &config.remove.headers[]=X-Credential-Identifier";

/// Returns the paths and forms of all POST requests, in order.
pub fn entities(regions: &[DemoRegion]) -> Vec<(&'static str, String)> {
    let targets = regions.iter().map(|region| {
        ("/upstreams/hello/targets", format!("target={}&tags=region:{}", region.ports.app, region.ports.name))
    });
    let mut entities = vec![("/upstreams", UPSTREAM.to_owned())];
    entities.extend(targets);
    let rest = [
        ("/services", "name=hello&url=http://hello"),
        ("/services/hello/plugins", "name=key-auth&config.key_names[]=apikey"),
        ("/services/hello/routes", "name=hello&paths[]=/"),
        ("/services", "name=open&url=http://hello"),
        ("/services/open/plugins", NO_IDENTITY),
        ("/services/open/routes", "name=search&paths[]=/search&strip_path=false&tags[]=intent:public"),
        ("/routes/search/plugins", SLIDING_LIMIT),
        ("/services/open/routes", "name=login&paths[]=/login&strip_path=false&tags[]=intent:public"),
        ("/cluster/strict", ""),
        ("/routes/login/plugins", STRICT_LIMIT),
        ("/services/open/routes", "name=news&paths[]=/news&strip_path=false&tags[]=intent:public"),
        ("/consumers", "username=ann"),
        ("/consumers/ann/key-auth", "key=key-of-ann"),
        (
            "/services/hello/plugins?wait=all&timeout_ms=30000",
            "name=rate-limiting&instance_name=ann-limit&config.minute=10&config.policy=cluster",
        ),
    ];
    entities.extend(rest.map(|(path, form)| (path, form.to_owned())));
    entities
}

/// Returns the address of the console in a region.
pub fn console_url(region: &RegionPorts) -> String {
    format!("http://localhost:{}/console", region.admin.port())
}

/// Returns the instructions for the user of `program`. Only shell commands are indented by four spaces.
pub fn guide(regions: &[DemoRegion], program: &Path) -> String {
    let program = shell_word(&program.to_string_lossy());
    let mut text = "\nThree regions, one cluster:\n\n".to_owned();
    for region in regions {
        let ports = &region.ports;
        let (node, app) = region.pids().unwrap_or_default();
        let _ = writeln!(
            text,
            "  {}   proxy http://{}   Admin API http://{}   process {node}, its app {app}",
            ports.name, ports.proxy, ports.admin
        );
    }
    let [first, middle, last] = regions else { return text };
    let proxies: Vec<String> = regions.iter().map(|region| region.ports.proxy.to_string()).collect();
    let proxies = proxies.join(" ");
    let key = "-H 'apikey: key-of-ann'";
    let proxy = first.ports.proxy;
    let admin = first.ports.admin;
    let far = last.ports.proxy;
    let far_admin = last.ports.admin;
    let (_, first_app) = first.pids().unwrap_or_default();
    let lost = middle.ports.name;
    let (lost_pid, _) = middle.pids().unwrap_or_default();
    let _ = write!(
        text,
        "
Open {console} to watch them. A shop with a few clients and faults keeps them busy.

Ann may send 10 requests per minute to all regions together. Run these commands in another terminal:

1. Send 15 requests as Ann, in turn to each region. The first ten get status 200, the others 429 in every region.
   (The limit applies to each minute of the clock. When the next minute begins, ten more are allowed.)

    for i in 1 2 3 4 5; do for at in {proxies}; do curl -so /dev/null -w \"$at %{{http_code}}\\n\" http://$at/ {key}; done; done

2. The response headers show how many requests are left in this minute. Without a key the status is 401.

    curl -i http://{far}/ {key}
    curl -i http://{proxy}/

3. Show the counts that {last_name} uses: its own requests and those of the other regions. Then reset Ann's usage
   in all regions.

    {program} limits --admin http://{far_admin}
    {program} limits reset --consumer ann --admin http://{far_admin}

4. Change the limit to 100 requests per minute in {first_name}. The command returns when all regions use the new limit.

    curl -so /dev/null -w '%{{http_code}}\\n' -X PATCH 'http://{admin}/plugins/ann-limit?wait=all' -d config.minute=100

5. /search has a sliding limit of 10 requests in 10 s. After the first ten, the status is 429. When the next 10 s begin,
   requests pass one by one as the earlier ones fade out, and not ten at once.

    for i in $(seq 12); do for at in {proxies}; do curl -so /dev/null -w '%{{http_code}} ' http://$at/search; sleep 0.5; done; done

6. /login has a strict limit of 5 requests per hour. Send 30 requests to all regions at once: never more than 5 pass.

    for at in {proxies}; do curl -sZ -o /dev/null -w '%{{http_code}}\\n' \"http://$at/login?[1-10]\" 2>/dev/null & done | sort | uniq -c

7. Show the route, the plugins and the targets of a request, and the traffic of all regions. The key q ends `top`.

    {program} explain http://{proxy}/ --admin http://{admin}
    {program} top --window 300 --admin http://{admin}

8. The rollout {draft} renames the header for the keys of the shop, and no client knows. Start it in {first_name}.
   The guard sees the 401s and takes it back before it reaches another region. Watch {console}/rollouts/{draft}

    {program} rollout start {draft} --stage {first_name}:10m --stage all --watch --admin http://{admin}

9. Each gateway forwards requests to the app in its region. Kill the app in {first_name}: the gateway in {first_name} now
   uses the app in another region, and no request fails.

    curl -s http://{proxy}/ {key}; kill -9 {first_app}; curl -s http://{proxy}/ {key}

10. Kill the gateway in {lost}. The other regions continue to work and report that it is gone.

    kill -9 {lost_pid}; sleep 10; {program} cluster status --admin http://{admin}

Ctrl-C ends all of it and leaves nothing behind.
",
        console = console_url(&first.ports),
        draft = DRAFT,
        first_name = first.ports.name,
        last_name = last.ports.name,
    );
    text
}

/// Returns a text in quotes if a shell would not read it as one word.
fn shell_word(text: &str) -> String {
    let is_plain = text.chars().all(|character| character.is_ascii_alphanumeric() || "/._-".contains(character));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::cli::demo::ports;

    #[test]
    fn shell_commands_are_indented_by_four_spaces() {
        let regions = ports::pick().unwrap().map(|ports| DemoRegion::new(ports, Path::new("/")));
        let text = guide(&regions, Path::new("/t"));
        let lines: Vec<&str> = text.lines().filter_map(|line| line.strip_prefix("    ")).collect();
        let beginnings: Vec<&str> = lines.iter().filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(
            beginnings,
            ["for", "curl", "curl", "/t", "/t", "curl", "for", "for", "/t", "/t", "/t", "curl", "kill"],
            "{text}"
        );
        assert_eq!(shell_word("/Ann's files/t"), r"'/Ann'\''s files/t'");
        assert!(regions.iter().all(|region| lines[0].contains(&region.ports.proxy.to_string())), "{text}");
    }
}
