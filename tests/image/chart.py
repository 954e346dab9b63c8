"""Pods as Kong's Helm chart 3.4.1 runs them with packaging/helm/values.yaml, without its ingress controller."""

import json
import secrets

import yaml
from checks import await_cluster, await_room_in_window, follow_tutorial
from kit.calls import Endpoint
from kit.processes import REPOSITORY, run, wait_for
from runtime import Container, Image, Options
from surroundings import Surroundings

VALUES = yaml.safe_load((REPOSITORY / "packaging/helm/values.yaml").read_text())
PREFIX = "/kong_prefix/"
ADMIN = "https://localhost:8444"
STATUS_PORT = 8100
# The settings that the chart passes by default.
DEFAULTS = {
    "admin_listen": "127.0.0.1:8444 http2 ssl, [::1]:8444 http2 ssl",
    "cluster_listen": "off",
    "database": "off",
    "kic": "on",
    "lua_package_path": "/opt/?.lua;/opt/?/init.lua;;",
    "nginx_daemon": "off",
    "nginx_worker_processes": "2",
    "port_maps": "80:8000, 443:8443",
    "prefix": PREFIX,
    "proxy_listen": "0.0.0.0:8000, [::]:8000, 0.0.0.0:8443 http2 ssl, [::]:8443 http2 ssl",
    "router_flavor": "traditional",
    "status_listen": f"0.0.0.0:{STATUS_PORT}, [::]:{STATUS_PORT}",
    "stream_listen": "off",
    **{f"{name}_access_log": "/dev/stdout" for name in ["admin", "admin_gui", "portal_api", "proxy"]},
    **{f"{name}_error_log": "/dev/stderr" for name in ["admin", "admin_gui", "portal_api", "proxy", "proxy_stream"]},
    "proxy_stream_access_log": "/dev/stdout basic",
    "status_access_log": "off",
    "status_error_log": "/dev/stderr",
}
# The init container that waits for PostgreSQL does so with a node of its own.
WAIT_FOR_DATABASE = """
export KONG_PREFIX=$(mktemp -d) KONG_NGINX_DAEMON=on KONG_KEYRING_ENABLED=off
while ! kong start; do sleep 1; done
kong stop
"""


class Release:
    """An installation of the chart in a namespace. `env` are further values."""

    def __init__(self, image: Image, surroundings: Surroundings, namespace: str, env: dict[str, str]):
        self.image, self.surroundings, self.namespace = image, surroundings, namespace
        self.settings = DEFAULTS | VALUES["env"] | env
        self.secret, self.pods = secrets.token_hex(32), 0

    def add_pod(self) -> Options:
        """Returns the options of all containers of a new pod."""
        self.pods += 1
        resolver = f"search {self.namespace}.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
        host = self.surroundings.add_host(f"{self.namespace}{self.pods}", resolver)

        def resolve(value: str | dict) -> str:
            match value:
                case {"valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}:
                    return host.ipv4
                case {"valueFrom": {"secretKeyRef": _}}:
                    return self.secret
            assert isinstance(value, str), f"not supported: {value}"
            return value

        env = {f"KONG_{name.upper()}": resolve(value) for name, value in self.settings.items()}
        volumes = {path: self.image.volume("0", "777") for path in [PREFIX, "/tmp"]}
        return Options(host, env, volumes, is_read_only=True, is_confined=True, user="1000:1000")

    def migrate(self, step: str) -> None:
        Container(self.image, self.add_pod(), ["kong", "migrations", step]).await_end()

    def start_replicas(self) -> list[Container]:
        """Starts all nodes before the headless Service lists any, as can happen in Kubernetes."""
        nodes = []
        for pod in [self.add_pod() for _ in range(VALUES["replicaCount"])]:
            Container(self.image, pod, entrypoint=["rm", "-vrf", f"{PREFIX}/pids"]).await_end()
            if self.settings["database"] == "postgres":
                Container(self.image, pod, ["/bin/bash", "-c", WAIT_FOR_DATABASE]).await_end()
            nodes.append(Container(self.image, pod))
        for node in nodes:
            node.await_node()
            wait_for(f"{node.name} is live", lambda node=node: node.passes_probe(STATUS_PORT, "/status"))
        (service,) = VALUES["extraObjects"]
        assert service["spec"]["clusterIP"] == "None" and service["spec"]["publishNotReadyAddresses"]
        for node in nodes:
            self.surroundings.publish(
                f"{service['metadata']['name']}.{self.namespace}.svc.cluster.local", node.host.ipv4
            )
        return nodes


def await_ready(nodes: list[Container]) -> None:
    for node in nodes:
        wait_for(f"{node.name} is ready", lambda node=node: node.passes_probe(STATUS_PORT, "/status/ready"))
    await_cluster(nodes)


def known_count(node: Container) -> int:
    counters = Endpoint(node.host.ipv4, STATUS_PORT).get("/cluster/limits").body["data"]
    return sum(counter["own"] + counter["remote"] for counter in counters)


def with_postgres(image: Image, surroundings: Surroundings) -> None:
    """Kong's chart with PostgreSQL: jobs, init containers, probes, the tutorial and the hook"""
    surroundings.add_database("kong", "of the chart")
    env = {"database": "postgres", "pg_host": "postgres", "pg_port": "5432", "pg_password": "of the chart"}
    release = Release(image, surroundings, "stored", env)
    for step in ["bootstrap", "up", "finish"]:
        release.migrate(step)
    nodes = release.start_replicas()
    await_ready(nodes)
    # Inside of the pod's network, like `kubectl port-forward`.
    follow_tutorial("localhost:8000", ADMIN, "--insecure", nodes[0].host.enter)
    for node in nodes[1:]:
        wait_for(f"{node.name} requires the key", lambda node=node: node.host.status(8000, "/example/get") == 401)
        node.stop(VALUES["terminationGracePeriodSeconds"])
    # The end of process 1 can kill the hook, so only the status of the container counts.
    nodes[0].execute(["kong", "quit", "--wait=15"])
    nodes[0].await_end()


def without_database(image: Image, surroundings: Surroundings) -> None:
    """Kong's chart without a database: three pods share a limit of 10, on a path with look-ahead"""
    nodes = Release(image, surroundings, "ingress", {}).start_replicas()
    limit = {"name": "rate-limiting", "config": {"hour": 10, "policy": "redis", "redis": {"host": "redis"}}}
    routes = [{"paths": ["~/api(?!/internal)"], "plugins": [limit]}]
    config = {"_format_version": "3.0", "services": [{"url": "http://httpbin.org", "routes": routes}]}
    for node in nodes:
        assert not node.passes_probe(STATUS_PORT, "/status/ready"), f"{node.name} is ready without a configuration"
        curl = ["curl", "-q", "--noproxy", "*", "--insecure", "--fail-with-body", "--json", json.dumps(config)]
        run(*node.host.enter, *curl, f"{ADMIN}/config?check_hash=1&flatten_errors=1")
    await_ready(nodes)
    assert [node.host.status(8000, "/api/internal") for node in nodes] == [404] * len(nodes)
    await_room_in_window(3600)
    statuses: list[int] = []
    for node in nodes * 15:
        # A request that overtakes the report of the previous one is decided by an estimate.
        wait_for(f"{node.name} has all counts", lambda node=node: known_count(node) == statuses.count(200), 0.02)
        statuses.append(node.host.status(8000, "/api/get"))
    assert (statuses.count(200), statuses.count(429)) == (10, len(statuses) - 10), statuses
    for node in nodes:
        node.stop(VALUES["terminationGracePeriodSeconds"])
