"""The image under Docker, Docker Compose and Fly.io, with the settings of docs/start/install.md, compose.yaml and fly.toml."""

import re
import secrets
import shlex
import tomllib
from itertools import pairwise

import yaml
from checks import await_cluster, follow_tutorial
from kit.host import seconds
from kit.manual import commands, read_page
from kit.processes import REPOSITORY, wait_for
from runtime import Container, Image, Options
from surroundings import Host, Surroundings

# Seconds after which `docker stop` kills a container.
DOCKER_GRACE = 10

# A route to the service of `Surroundings`, which needs the key of a consumer.
KONG_ROWS = """
INSERT INTO schema_meta VALUES ('schema_meta', 'core', NULL, '{024_380_to_390}', NULL);
INSERT INTO services (id, host) VALUES (gen_random_uuid(), 'httpbin.org');
INSERT INTO routes (id, paths, service_id) SELECT id, '{/shop}', id FROM services;
INSERT INTO plugins (id, name, enabled, config)
    VALUES (gen_random_uuid(), 'key-auth', true, '{"hide_credentials": true}');
INSERT INTO consumers (id, username) VALUES (gen_random_uuid(), 'ann');
INSERT INTO keyauth_credentials (id, consumer_id, key) SELECT id, id, 'of-ann' FROM consumers;
"""


def published(host: Host, ports: list[str]) -> list[str]:
    """Returns where `localhost:8000` and `localhost:8001` lead with these options `-p`."""
    inner = dict(port.split(":")[-2:] for port in ports)
    return [f"{host.ipv4}:{inner[outer]}" for outer in ["8000", "8001"]]


def docker(image: Image, surroundings: Surroundings) -> None:
    """Docker: the tutorial, and its configuration in the next container"""
    words = shlex.split(commands(read_page("docs/start/install.md"), "docker run --name ")[0])
    given = {option: [value for name, value in pairwise(words) if name == option] for option in ["-e", "-p", "-v"]}
    host = surroundings.add_host("docker")
    volumes = image.docker_volumes([volume.split(":")[1] for volume in given["-v"]])
    options = Options(host, dict(variable.split("=", 1) for variable in given["-e"]), volumes)
    first = Container(image, options)
    first.await_health()
    follow_tutorial(*published(host, given["-p"]))
    first.stop(DOCKER_GRACE)
    second = Container(image, options)
    second.await_health()
    assert host.status(8000, "/example/get") == 401
    second.stop(DOCKER_GRACE)


def compose(image: Image, surroundings: Surroundings) -> None:
    """compose.yaml: the migrations, a cluster of three, and the tutorial"""
    dotenv = {name: secrets.token_hex(32) for name in ["POSTGRES_PASSWORD", "TIDEGATE_CLUSTER_SECRET"]}
    text = re.sub(
        r"\$\{(\w+):\?.*?\}", lambda found: f'"{dotenv[found[1]]}"', (REPOSITORY / "compose.yaml").read_text()
    )
    services = yaml.safe_load(text)["services"]
    postgres = services.pop("postgres")["environment"]
    surroundings.add_database(postgres["POSTGRES_USER"], postgres["POSTGRES_PASSWORD"])

    def up(name: str) -> Container:
        service, host = services[name], surroundings.add_host(name)
        surroundings.publish(name, host.ipv4)
        volumes = image.docker_volumes([volume.split(":")[1] for volume in service.get("volumes", [])])
        options = Options(host, service["environment"], volumes, service.get("read_only", False), "cap_drop" in service)
        return Container(image, options, service.get("command"))

    up("migrations").await_end()
    nodes = [up(name) for name in services if name != "migrations"]
    for node in nodes:
        node.await_health()
    await_cluster(nodes)
    follow_tutorial(*published(nodes[0].host, services["node1"]["ports"]))
    for node in nodes:
        wait_for(f"{node.name} requires the key", lambda node=node: node.host.status(8000, "/example/get") == 401)
        node.stop(seconds(services[node.host.name]["stop_grace_period"]))


def fly(image: Image, surroundings: Surroundings) -> None:
    """fly.toml: the release command, the checks, and the tutorial over the private network"""
    config = tomllib.loads((REPOSITORY / "fly.toml").read_text())
    surroundings.add_database("fly", "password")
    token = secrets.token_hex(32)
    env = config["env"] | {"FLY_APP_NAME": config["app"], "FLY_REGION": config["primary_region"]}
    env |= {"TIDEGATE_ADMIN_TOKEN": token, "TIDEGATE_CLUSTER_SECRET": secrets.token_hex(32)}
    env |= {"DATABASE_URL": "postgresql://fly:password@postgres/fly?sslmode=disable"}

    def machine(name: str) -> Options:
        host = surroundings.add_host(name)
        return Options(host, env | {"FLY_MACHINE_ID": name, "FLY_PRIVATE_IP": host.ipv6})

    # The Machine of the release command has no volume.
    Container(image, machine("release"), shlex.split(config["deploy"]["release_command"])).await_end()
    options = machine("machine")
    options.volumes = {mount["destination"]: image.volume(image.config["User"], "755") for mount in config["mounts"]}
    surroundings.publish(f"{config['app']}.internal", options.host.ipv6)
    node = Container(image, options)
    node.await_node()
    for check in [*config["checks"].values(), *config["metrics"]]:
        wait_for(f"{check['path']} responds", lambda check=check: node.passes_probe(check["port"], check["path"]))
    await_cluster([node])
    follow_tutorial(f"[{node.host.ipv6}]:8000", f"[{node.host.ipv6}]:8001", f"--globoff -H 'Kong-Admin-Token: {token}'")
    node.stop(seconds(config["kill_timeout"]), config["kill_signal"])


def swap(image: Image, surroundings: Surroundings) -> None:
    """Kong's database and variables, with the release command of fly.toml"""
    surroundings.add_database("gateway", "password")
    surroundings.sql("gateway", (REPOSITORY / "tests/node/kong_3_9.sql").read_text() + KONG_ROWS)
    contents = "SELECT schema_to_xml('public', true, false, '')"
    before = surroundings.sql("gateway", contents)
    env = {"KONG_PG_HOST": "postgres", "KONG_PG_USER": "gateway", "KONG_PG_DATABASE": "gateway"}
    env |= {"KONG_PG_PASSWORD": "password"}
    # The one step of docs/start/kong-database.md besides the command.
    env |= {"KONG_DATABASE": "postgres"}

    release = shlex.split(tomllib.loads((REPOSITORY / "fly.toml").read_text())["deploy"]["release_command"])
    host = surroundings.add_host("swap")
    for _ in range(2):
        Container(image, Options(host, env), release).await_end()
        node = Container(image, Options(host, env))
        node.await_health()
        assert [host.status(8000, f"/shop/get?apikey={key}") for key in ["of-ann", "other"]] == [200, 401]
        node.stop(DOCKER_GRACE)
    assert surroundings.sql("gateway", contents) == before
