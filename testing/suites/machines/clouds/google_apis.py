"""What machines see of Google Cloud, after its REST reference. Requests need the roles that Terraform has granted."""

import base64
import json
import re
import secrets
import types
import urllib.parse

from testing.suites.machines.clouds.stand_ins import Answer

# The access token of an operator, who may do everything.
OWNER = "owner"
ACCOUNT = "/computeMetadata/v1/instance/service-accounts/default"


class GoogleApis:
    """`accounts` has the description of each machine by its address, and `versions` those of each secret."""

    def __init__(self, clouds, aws, permit):
        self.clouds, self.aws, self.permit = clouds, aws, permit
        self.accounts, self.bearers, self.versions, self.buckets = {}, {f"Bearer {OWNER}": OWNER}, {}, set()

    def answer(self, request):
        service = request.headers["Host"].partition(".")[0]
        return {"metadata": self.metadata, "sts": self.exchange, "storage": self.storage}.get(service, self.secret)(
            request
        )

    def new_token(self, member):
        bearer = "ya29." + secrets.token_urlsafe(100)
        self.bearers[f"Bearer {bearer}"] = member
        return as_json({"access_token": bearer, "expires_in": 3599, "token_type": "Bearer"})

    def require(self, request, path, *roles):
        member = self.bearers[request.headers["Authorization"]]
        self.permit(member == OWNER or self.clouds.google.has_role(path, roles, member), f"{member}: {request.path}")

    def metadata(self, request):
        account, url = self.accounts[request.client_address[0]], urllib.parse.urlsplit(request.path)
        self.permit(request.headers["Metadata-Flavor"] == "Google", "metadata without its header")
        if url.path == f"{ACCOUNT}/token":
            return self.new_token(f"serviceAccount:{account.identity}")
        assert url.path == f"{ACCOUNT}/identity", url
        query = dict(urllib.parse.parse_qsl(url.query))
        claims = {"aud": query["audience"], "azp": account.identity_id, "sub": account.identity_id}
        claims |= {"email": account.identity} if query["format"] == "full" else {}
        return Answer(b"header." + base64.urlsafe_b64encode(json.dumps(claims).encode()) + b".signature")

    def exchange(self, request):
        """Gives an access token for a signed request to AWS, whose signer a workload identity pool accepts."""
        form = dict(urllib.parse.parse_qsl(request.body.decode()))
        proof = json.loads(urllib.parse.unquote(form["subject_token"]))
        headers, path = {one["key"]: one["value"] for one in proof["headers"]}, proof["url"].partition(".com")[2]
        role = self.aws.signer(types.SimpleNamespace(command=proof["method"], path=path, headers=headers, body=b""))
        account, name = self.aws.arn_of(role).split(":")[4], form["audience"].removeprefix("//iam.googleapis.com/")
        [provider] = self.clouds.all("google_iam_workload_identity_pool_provider", name=name)
        prefix = re.fullmatch(r"assertion\.arn\.startsWith\('(.*)'\)", provider["attribute_condition"])[1]
        is_accepted = f"arn:aws:sts::{account}:assumed-role/{role}/instance".startswith(prefix)
        self.permit(is_accepted and headers["x-goog-cloud-target-resource"] == form["audience"], f"{role} for {name}")
        return self.new_token(f"principalSet://iam.googleapis.com/{name.partition('/providers/')[0]}/*")

    def storage(self, request):
        if found := re.fullmatch(r"((/storage/v1/b/.*)/o/.*)\?alt=media", request.path):
            self.require(request, found[2], "storage.legacyObjectReader")
            return Answer(self.clouds.google.contents[found[1]])
        # The XML API, which the backup uses, is that of S3.
        bucket = re.match(r"/([^/?]+)", urllib.parse.unquote(request.path))[1]
        readers = ["storage.objectViewer"] if request.command in ("GET", "HEAD") else []
        is_record = request.command == "PUT" and urllib.parse.unquote(request.path).startswith(f"/{bucket}/restores/")
        creators = ["storage.objectCreator"] if is_record else []
        self.require(request, f"/storage/v1/b/{bucket}", "storage.objectUser", *readers, *creators)
        if bucket not in self.buckets:
            self.clouds.aws("s3", "us-east-1").create_bucket(Bucket=bucket)
            self.buckets.add(bucket)
        headers = {"Host": "s3.amazonaws.com", "Content-Type": "application/octet-stream"}
        headers |= {"Range": request.headers["Range"]} if request.headers["Range"] else {}
        headers |= {"If-None-Match": "*"} if request.headers["x-goog-if-generation-match"] == "0" else {}
        path, mark, query = request.path.partition("?")
        return self.clouds.ask_moto(
            "s3", request.command, urllib.parse.unquote(path) + mark + query, headers, request.body
        )

    def secret(self, request):
        form = r"/v1/(projects/.*/secrets/[^/:]*)(?:/versions/(\w+))?:(\w+)"
        secret, number, verb = re.fullmatch(form, request.path.removesuffix("?alt=json")).groups()
        method, role = ("GET", "secretAccessor") if verb == "access" else ("POST", "secretVersionManager")
        assert request.command == method
        adders = ["secretmanager.secretVersionAdder"] if verb == "addVersion" else []
        self.require(request, f"/secrets/v1/{secret}", f"secretmanager.{role}", *adders)
        versions = self.versions.setdefault(secret, [])
        if verb == "addVersion":
            versions.append(json.loads(request.body)["payload"])
        elif verb == "destroy":
            versions[int(number) - 1] = None
        elif not versions:
            error = {"code": 404, "message": f"Secret [{secret}] not found or has no versions.", "status": "NOT_FOUND"}
            return as_json({"error": error}, 404)
        payload = {"payload": versions[-1]} if verb == "access" else {}
        return as_json({"name": f"{secret}/versions/{len(versions)}", **payload})


def as_json(value, status=200):
    return Answer(json.dumps(value).encode(), status)
