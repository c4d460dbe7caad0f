"""S3 and Secrets Manager. A secret is named by its ARN."""

import json
import uuid

import credentials
from web import Refused, request


def read_object(machine, name):
    region = machine["region"]
    return call({}, region, "s3", "GET", f"https://{machine['bucket']}.s3.{region}.amazonaws.com/{name}", {})


def read_secret(secret, access):
    """Returns None if the secret has no value yet."""
    try:
        return call_secrets_manager(secret, access, "GetSecretValue")["SecretString"]
    except Refused as error:
        if "ResourceNotFoundException" in error.body:
            return None
        raise


def write_secret(secret, access, value):
    call_secrets_manager(secret, access, "PutSecretValue", SecretString=value, ClientRequestToken=str(uuid.uuid4()))


def call_secrets_manager(secret, access, action, **fields):
    headers = {"content-type": "application/x-amz-json-1.1", "x-amz-target": f"secretsmanager.{action}"}
    body, region = json.dumps({"SecretId": secret, **fields}).encode(), secret.split(":")[3]
    url = f"https://secretsmanager.{region}.amazonaws.com/"
    return json.loads(call(access, region, "secretsmanager", "POST", url, headers, body))


def call(access, region, service, method, url, headers, body=b""):
    headers = credentials.sign(credentials.for_aws(region, access), region, service, method, url, headers, body)
    return request(method, url, headers, body or None)
