"""S3 and Secrets Manager, with the role of a machine in AWS or the one that a machine in Google Cloud may assume."""

import hashlib
import hmac
import json
import time
import urllib.parse
import uuid
from xml.etree import ElementTree

import gcp
from web import Refused, request

METADATA = "http://169.254.169.254/latest"


def read_object(machine, name):
    region = machine["region"]
    host = f"{machine['bucket']}.s3.{region}.amazonaws.com"
    return signed(credentials_of_machine(), region, "s3", "GET", host, f"/{name}")


def read_secret(secret):
    """Returns None if the secret has no value yet."""
    try:
        return call_secrets_manager(secret, "GetSecretValue")["SecretString"]
    except Refused as error:
        if "ResourceNotFoundException" in error.body:
            return None
        raise


def write_secret(secret, value):
    call_secrets_manager(secret, "PutSecretValue", SecretString=value, ClientRequestToken=str(uuid.uuid4()))


def call_secrets_manager(secret, action, **fields):
    credentials = credentials_by_google(secret) if secret.get("role_arn") else credentials_of_machine()
    headers = {"content-type": "application/x-amz-json-1.1", "x-amz-target": f"secretsmanager.{action}"}
    body = json.dumps({"SecretId": secret["id"], **fields}).encode()
    region = secret["region"]
    host = f"secretsmanager.{region}.amazonaws.com"
    return json.loads(signed(credentials, region, "secretsmanager", "POST", host, "/", headers, body))


def credentials_of_machine():
    """Returns the id of the key, the key, and the session's token."""
    session = request("PUT", f"{METADATA}/api/token", {"X-aws-ec2-metadata-token-ttl-seconds": "60"}).decode()
    headers, roles = {"X-aws-ec2-metadata-token": session}, f"{METADATA}/meta-data/iam/security-credentials/"
    found = json.loads(request("GET", roles + request("GET", roles, headers).decode().strip(), headers))
    return found["AccessKeyId"], found["SecretAccessKey"], found["Token"]


def credentials_by_google(secret):
    form = {
        "Action": "AssumeRoleWithWebIdentity",
        "Version": "2011-06-15",
        "RoleArn": secret["role_arn"],
        "RoleSessionName": "tributary",
        "DurationSeconds": 900,
        "WebIdentityToken": gcp.identity_token(secret["audience"]),
    }
    url = f"https://sts.{secret['region']}.amazonaws.com/"
    answer = ElementTree.fromstring(request("POST", url, body=urllib.parse.urlencode(form).encode()))
    return tuple(answer.findtext(f".//{{*}}{name}") for name in ("AccessKeyId", "SecretAccessKey", "SessionToken"))


def signed(credentials, region, service, method, host, path, headers=None, body=None):
    """Makes a request with AWS's Signature Version 4. The path must need no escapes."""
    key_id, key, token = credentials
    now, payload = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body or b"").hexdigest()
    added = {"host": host, "x-amz-content-sha256": payload, "x-amz-date": now, "x-amz-security-token": token}
    headers = {**(headers or {}), **added}
    names = sorted(headers)
    header_lines = [f"{name}:{headers[name]}" for name in names]
    canonical = "\n".join([method, path, "", *header_lines, "", ";".join(names), payload])
    scope = [now[:8], region, service, "aws4_request"]
    to_sign = "\n".join(["AWS4-HMAC-SHA256", now, "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])
    signature = f"AWS4{key}".encode()
    for part in (*scope, to_sign):
        signature = hmac.digest(signature, part.encode(), "sha256")
    headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={key_id}/{'/'.join(scope)}, "
        f"SignedHeaders={';'.join(names)}, Signature={signature.hex()}"
    )
    return request(method, f"https://{host}{path}", headers, body)
