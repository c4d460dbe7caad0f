"""Cloud Storage and Secret Manager, with the service account of a machine in Google Cloud."""

import base64
import json
import urllib.parse

from web import Refused, request

ACCOUNT = "http://metadata.google.internal/computeMetadata/v1/instance/service-accounts/default"
SECRETS = "https://secretmanager.googleapis.com/v1"


def read_object(machine, name):
    return call("GET", f"https://storage.googleapis.com/storage/v1/b/{machine['bucket']}/o/{name}?alt=media")


def read_secret(secret):
    """Returns None if the secret has no value yet."""
    version = latest_version(secret)
    return version and base64.b64decode(version["payload"]["data"]).decode()


def write_secret(secret, value):
    """Google bills each version until it is destroyed."""
    earlier = latest_version(secret)
    payload = {"data": base64.b64encode(value.encode()).decode()}
    call("POST", f"{SECRETS}/{secret['id']}:addVersion", {"payload": payload})
    if earlier:
        call("POST", f"{SECRETS}/{earlier['name']}:destroy", {})


def identity_token(audience):
    return ask_metadata("identity?" + urllib.parse.urlencode({"audience": audience, "format": "standard"}))


def latest_version(secret):
    try:
        return json.loads(call("GET", f"{SECRETS}/{secret['id']}/versions/latest:access"))
    except Refused as error:
        if error.status == 404:
            return None
        raise


def call(method, url, fields=None):
    headers = {
        "Authorization": f"Bearer {json.loads(ask_metadata('token'))['access_token']}",
        "Content-Type": "application/json",
    }
    return request(method, url, headers, None if fields is None else json.dumps(fields).encode())


def ask_metadata(path):
    return request("GET", f"{ACCOUNT}/{path}", {"Metadata-Flavor": "Google"}).decode()
