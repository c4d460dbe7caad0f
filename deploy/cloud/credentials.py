"""The credentials of a machine for both clouds.

`access` says how a machine reaches the secrets of a cluster in another account or cloud. It has `role_arn` for a role
on AWS, and `audience` if the machine is in the other cloud. Without either, the machine uses its own identity.
"""

import hashlib
import hmac
import json
import time
import urllib.parse
from xml.etree import ElementTree

from web import request

AWS_METADATA = "http://169.254.169.254/latest"
GOOGLE_METADATA = "http://metadata.google.internal/computeMetadata/v1/instance/service-accounts/default"
FORM = {"content-type": "application/x-www-form-urlencoded"}


def for_aws(region, access):
    """Returns the id of the key, the key, and the session's token."""
    if "role_arn" not in access:
        return aws_credentials()
    region = region if "audience" in access else ask_aws_metadata("placement/region")
    url, headers = f"https://sts.{region}.amazonaws.com/", FORM
    form = {"Version": "2011-06-15", "RoleArn": access["role_arn"], "RoleSessionName": "tributary"}
    if "audience" in access:
        form |= {"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": google_identity(access["audience"])}
        body = urllib.parse.urlencode(form).encode()
    else:
        body = urllib.parse.urlencode(form | {"Action": "AssumeRole"}).encode()
        headers = sign(aws_credentials(), region, "sts", "POST", url, headers, body)
    answer = ElementTree.fromstring(request("POST", url, headers, body))
    return tuple(answer.findtext(f".//{{*}}{name}") for name in ("AccessKeyId", "SecretAccessKey", "SessionToken"))


def for_google(access):
    """Returns an access token. A machine on AWS gets it for a signed request, by which Google asks AWS who it is."""
    if "audience" not in access:
        return json.loads(ask_google_metadata("token"))["access_token"]
    region = ask_aws_metadata("placement/region")
    url = f"https://sts.{region}.amazonaws.com/?Action=GetCallerIdentity&Version=2011-06-15"
    headers = sign(aws_credentials(), region, "sts", "POST", url, {"x-goog-cloud-target-resource": access["audience"]})
    proof = {"url": url, "method": "POST", "headers": [{"key": key, "value": headers[key]} for key in sorted(headers)]}
    form = {
        "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
        "audience": access["audience"],
        "scope": "https://www.googleapis.com/auth/cloud-platform",
        "requested_token_type": "urn:ietf:params:oauth:token-type:access_token",
        "subject_token_type": "urn:ietf:params:aws:token-type:aws4_request",
        "subject_token": urllib.parse.quote(json.dumps(proof)),
    }
    answer = request("POST", "https://sts.googleapis.com/v1/token", FORM, urllib.parse.urlencode(form).encode())
    return json.loads(answer)["access_token"]


def google_identity(audience):
    """Only the full format has the service account's email address."""
    return ask_google_metadata("identity?" + urllib.parse.urlencode({"audience": audience, "format": "full"}))


def sign(credentials, region, service, method, url, headers, body=b""):
    """Returns the headers with AWS's Signature Version 4. The URL must have sorted parameters, and no escapes."""
    (key_id, key, token), url = credentials, urllib.parse.urlsplit(url)
    now, payload = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
    headers = headers | {"host": url.netloc, "x-amz-date": now, "x-amz-security-token": token}
    if service == "s3":
        headers["x-amz-content-sha256"] = payload
    names = sorted(headers)
    header_lines = [f"{name}:{headers[name]}" for name in names]
    canonical = "\n".join([method, url.path, url.query, *header_lines, "", ";".join(names), payload])
    scope = [now[:8], region, service, "aws4_request"]
    to_sign = "\n".join(["AWS4-HMAC-SHA256", now, "/".join(scope), hashlib.sha256(canonical.encode()).hexdigest()])
    signature = f"AWS4{key}".encode()
    for part in (*scope, to_sign):
        signature = hmac.digest(signature, part.encode(), "sha256")
    headers["Authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={key_id}/{'/'.join(scope)}, "
        f"SignedHeaders={';'.join(names)}, Signature={signature.hex()}"
    )
    return headers


def aws_credentials():
    roles = "iam/security-credentials/"
    found = json.loads(ask_aws_metadata(roles + ask_aws_metadata(roles)))
    return found["AccessKeyId"], found["SecretAccessKey"], found["Token"]


def ask_aws_metadata(path):
    session = request("PUT", f"{AWS_METADATA}/api/token", {"X-aws-ec2-metadata-token-ttl-seconds": "60"}).decode()
    return request("GET", f"{AWS_METADATA}/meta-data/{path}", {"X-aws-ec2-metadata-token": session}).decode().strip()


def ask_google_metadata(path):
    return request("GET", f"{GOOGLE_METADATA}/{path}", {"Metadata-Flavor": "Google"}).decode()
