"""What machines see of AWS. moto checks nothing, so each request is checked here first: its signature by botocore, and
its action by the policies that Terraform has created."""

import base64
import fnmatch
import json
import re
import secrets
import urllib.parse

from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

S3_ACTIONS = {
    "GET": "GetObject",
    "HEAD": "GetObject",
    "PUT": "PutObject",
    "POST": "PutObject",
    "DELETE": "DeleteObject",
}


class AwsApis:
    def __init__(self, clouds, permit):
        self.clouds, self.permit, self.keys = clouds, permit, {}
        self.iam = clouds.aws("iam", "us-east-1")

    def new_keys(self, role):
        text = secrets.token_hex
        keys = Credentials(f"ASIA{text(8).upper()}", f"{text(10)}/+{text(9)}", f"{text(80)}/+==")
        self.keys[keys.access_key] = keys, role
        return {"AccessKeyId": keys.access_key, "SecretAccessKey": keys.secret_key, "Token": keys.token}

    def answer(self, request):
        host, url = request.headers["Host"], urllib.parse.urlsplit(request.path)
        if host.startswith("sts."):
            return self.assume_role(request)
        if host.startswith("secretsmanager."):
            action, resource = request.headers["X-Amz-Target"].replace(".", ":"), json.loads(request.body)["SecretId"]
        else:
            path = (host.partition("s3.")[0].removesuffix(".") + url.path).strip("/")
            action, resource = f"s3:{S3_ACTIONS[request.command]}", f"arn:aws:s3:::{path}"
            if "/" not in path:
                action, resource = ("s3:DeleteObject", f"{resource}/") if request.body else ("s3:ListBucket", resource)
        self.require(self.signer(request), action, resource)
        return self.clouds.ask_moto(
            action.partition(":")[0], request.command, request.path, request.headers, request.body
        )

    def require(self, role, action, resource):
        names = self.iam.list_role_policies(RoleName=role)["PolicyNames"]
        policies = [self.iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"] for name in names]
        statements = [one for policy in policies for one in policy["Statement"] if matches(one["Action"], action)]
        self.permit(any(matches(one["Resource"], resource) for one in statements), f"{role}: {action} {resource}")

    def signer(self, request):
        """Returns the role whose keys have signed the request."""
        form = r"AWS4-HMAC-SHA256 Credential=(\w+)/\d+/(.*?)/(.*?)/aws4_request, ?SignedHeaders=(.*?), ?Signature=(\w+)"
        key, region, service, names, signature = re.fullmatch(form, request.headers["Authorization"]).groups()
        (keys, role), host = self.keys[key], request.headers["host"]
        signed = {name: request.headers[name] for name in names.split(";")}
        path, _, query = request.path.partition("?")
        parameters = urllib.parse.parse_qsl(query, keep_blank_values=True)
        again = AWSRequest(request.command, f"https://{host}{path}", signed, request.body, parameters)
        again.context["timestamp"] = request.headers["x-amz-date"]
        signer = (S3SigV4Auth if service == "s3" else SigV4Auth)(keys, service, region)
        is_signed = signer.signature(signer.string_to_sign(again, signer.canonical_request(again)), again) == signature
        has_token = request.headers["x-amz-security-token"] == keys.token
        self.permit(is_signed and has_token and f"{service}.{region}." in host, f"{role}: the signature for {host}")
        return role

    def arn_of(self, role):
        return self.iam.get_role(RoleName=role)["Role"]["Arn"]

    def assume_role(self, request):
        form = dict(urllib.parse.parse_qsl(request.body.decode() or request.path.partition("?")[2]))
        role = form["RoleArn"].rpartition("/")[2]
        if form["Action"] == "AssumeRole":
            self.require(caller := self.signer(request), "sts:AssumeRole", form["RoleArn"])
            facts = {"aws:PrincipalArn": self.arn_of(caller)}
            principal = facts["aws:PrincipalArn"].partition("role/")[0] + "root"
        else:
            claims = json.loads(base64.urlsafe_b64decode(form["WebIdentityToken"].split(".")[1]))
            facts = {
                "sub": claims["sub"],
                "aud": claims["azp"],
                "oaud": claims["aud"],
                "email": claims.get("email", ""),
            }
            principal, facts = "accounts.google.com", {f"accounts.google.com:{key}": facts[key] for key in facts}

        def trusts(statement):
            conditions = [pair for kind in statement["Condition"].values() for pair in kind.items()]
            return (
                statement["Action"] == f"sts:{form['Action']}"
                and matches(*statement["Principal"].values(), principal)
                and all(matches(pattern, facts[key]) for key, pattern in conditions)
            )

        statements = self.iam.get_role(RoleName=role)["Role"]["AssumeRolePolicyDocument"]["Statement"]
        self.permit(any(map(trusts, statements)), f"{facts} for {role}")
        headers = {"Host": request.headers["Host"], "Content-Type": "application/x-www-form-urlencoded"}
        answer = self.clouds.ask_moto("sts", "POST", "/", headers, urllib.parse.urlencode(form))
        names = b"AccessKeyId", b"SecretAccessKey", b"SessionToken"
        keys = Credentials(*(re.search(b"<%s>(.*?)<" % name, answer.body)[1].decode() for name in names))
        self.keys[keys.access_key] = keys, role
        return answer


def matches(patterns, text):
    patterns = [patterns] if isinstance(patterns, str) else patterns
    return any(fnmatch.fnmatchcase(text, pattern) for pattern in patterns)
