"""Requests to the node under test, whose ports are in the environment."""

import contextlib
import http.client
import json
import os
import ssl

TIMEOUT_S = 60


def tls(protocol, file=None):
    """Returns a context that verifies nothing, and presents the certificates in a file even if they are weak."""
    context = ssl.SSLContext(protocol)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    if file:
        context.load_cert_chain(file)
    return context


def request(listener, path, headers=None, body=None, identity=None):
    """Returns the status and the body. With `identity`, a file of certificates and their key, it uses TLS."""
    address = os.environ[listener]
    if identity:
        context = tls(ssl.PROTOCOL_TLS_CLIENT, identity)
        connection = http.client.HTTPSConnection(address, timeout=TIMEOUT_S, context=context)
    else:
        connection = http.client.HTTPConnection(address, timeout=TIMEOUT_S)
    with contextlib.closing(connection):
        connection.request("POST" if body else "GET", path, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read().decode()


def post(path, **entity):
    return request("NODE_ADMIN", path, {"Content-Type": "application/json"}, json.dumps(entity))


def create(path, **entity):
    status, body = post(f"{path}?wait=all&timeout_ms=30000", **entity)
    assert status == 201, body
    return json.loads(body)["id"]


def protect(path, authorities, **config):
    """Creates a route that responds with 200 if `mtls-auth` admits the client."""
    plugins = f"/routes/{create('/routes', paths=[path])}/plugins"
    create(plugins, name="request-termination", config={"status_code": 200})
    create(plugins, name="mtls-auth", config={"ca_certificates": authorities, "skip_consumer_lookup": True, **config})


def is_admitted(path, identity):
    status, body = request("NODE_TLS", path, identity=identity)
    assert status in (200, 401), body
    return status == 200
