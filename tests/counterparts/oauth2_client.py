"""Obtains and uses tokens with the OAuth 2 client of Authlib.

Arguments: the URL of a route, the client's id and secret, the way in which the client sends them, and the provision
key. Prints the status with which the route responds to each token, and the errors of the token endpoint.
"""

import json
import secrets
import sys
from collections.abc import Callable
from typing import Any

import requests
from authlib.integrations.base_client import OAuthError
from authlib.integrations.requests_client import OAuth2Session

URL, CLIENT_ID, SECRET, METHOD, PROVISION_KEY = sys.argv[1:]
TOKEN_URL = f"{URL}/oauth2/token"


def local(session: Any) -> Any:
    """Makes a session connect directly, and accept the certificate that the node has generated."""
    session.trust_env = False
    session.verify = False
    return session


def client(secret: str = SECRET) -> Any:
    return local(
        OAuth2Session(
            CLIENT_ID,
            secret,
            token_endpoint_auth_method="client_secret_post" if METHOD == "post" else "client_secret_basic",
            encode_client_credentials=METHOD != "unencoded basic",
            scope="email",
            redirect_uri="https://app.test/back",
            code_challenge_method="S256",
        )
    )


def error_of(call: Callable[[], object]) -> str | None:
    try:
        call()
    except OAuthError as error:
        return str(error.error)
    return None


def main() -> None:
    results: dict[str, object] = {}
    session = client()
    session.fetch_token(TOKEN_URL, grant_type="client_credentials")
    results["client credentials"] = session.get(URL).status_code
    results["wrong secret"] = error_of(lambda: client("wrong").fetch_token(TOKEN_URL, grant_type="client_credentials"))

    # The application that logs the user in passes the client's request on, with the provision key.
    session, verifier = client(), secrets.token_urlsafe(48)
    authorize_url, state = session.create_authorization_url(f"{URL}/oauth2/authorize", code_verifier=verifier)
    login = {"provision_key": PROVISION_KEY, "authenticated_userid": "ann"}
    redirect = local(requests.Session()).post(authorize_url, data=login).json()["redirect_uri"]

    def exchange_code() -> Any:
        return session.fetch_token(TOKEN_URL, authorization_response=redirect, state=state, code_verifier=verifier)

    refresh_token = exchange_code()["refresh_token"]
    results["authorization code"] = session.get(URL).status_code
    session.refresh_token(TOKEN_URL)
    results["refreshed"] = session.get(URL).status_code
    results["spent code"] = error_of(exchange_code)
    results["spent refresh token"] = error_of(lambda: session.refresh_token(TOKEN_URL, refresh_token=refresh_token))
    print(json.dumps(results))


main()
