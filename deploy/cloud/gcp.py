"""Cloud Storage and Secret Manager. A secret is named as in projects/PROJECT/secrets/NAME."""

import base64
import json

import credentials
from web import Refused, request

SECRETS = "https://secretmanager.googleapis.com/v1"


def read_object(machine, name):
    return call({}, "GET", f"https://storage.googleapis.com/storage/v1/b/{machine['bucket']}/o/{name}?alt=media")


def read_secret(secret, access):
    """Returns None if the secret has no value yet."""
    version = latest_version(secret, access)
    return version and base64.b64decode(version["payload"]["data"]).decode()


def write_secret(secret, access, value):
    """Google bills each version until it is destroyed."""
    earlier = latest_version(secret, access)
    payload = {"data": base64.b64encode(value.encode()).decode()}
    call(access, "POST", f"{SECRETS}/{secret}:addVersion", {"payload": payload})
    if earlier:
        call(access, "POST", f"{SECRETS}/{earlier['name']}:destroy", {})


def latest_version(secret, access):
    try:
        return json.loads(call(access, "GET", f"{SECRETS}/{secret}/versions/latest:access"))
    except Refused as error:
        if error.status == 404:
            return None
        raise


def call(access, method, url, fields=None):
    headers = {"Authorization": f"Bearer {credentials.for_google(access)}", "Content-Type": "application/json"}
    return request(method, url, headers, None if fields is None else json.dumps(fields).encode())
