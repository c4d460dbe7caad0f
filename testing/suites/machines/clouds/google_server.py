"""Enough of Google's REST APIs for the real provider to apply the modules. It enforces only deletion protection."""

import base64
import hashlib
import http.server
import itertools
import json
import re
import threading
import urllib.parse

COMPUTE = "https://www.googleapis.com"
REGIONS = ["europe-west1", "europe-west4", "europe-north1", "us-central1", "us-east1", "us-west1"]
REGIONS += ["northamerica-northeast1"]
ENDPOINTS = {
    "COMPUTE": "compute/v1/",
    "STORAGE": "storage/v1/",
    "SECRET_MANAGER": "secrets/v1/",
    "IAM": "iam/",
    "IAM_BETA": "iam/v1/",
}


class GoogleServer(http.server.ThreadingHTTPServer):
    """`resources` and `policies` are JSON by the path of a resource's URL; `contents` has the bytes of objects."""

    request_queue_size = 64

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.resources, self.policies, self.contents, self.uploads = {}, {}, {}, {}
        self.lost_regions = set()
        self.numbers = itertools.count(2)
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def environment(self):
        url = f"http://127.0.0.1:{self.server_port}"
        # The provider also asks who the user is, and repeats that for minutes unless a proxy refuses it.
        return {"GOOGLE_OAUTH_ACCESS_TOKEN": "none", "HTTPS_PROXY": url} | {
            f"GOOGLE_{api}_CUSTOM_ENDPOINT": f"{url}/{path}" for api, path in ENDPOINTS.items()
        }

    def answer(self, method, path, query, body):
        """Returns the answer as JSON, and raises KeyError for what does not exist."""
        places = [path, *(str(one) for at, one in self.resources.items() if self.is_located(at, path))]
        if any(region in place.lower() for region in self.lost_regions for place in places):
            raise PermissionError("the region is lost")
        if policy := re.fullmatch(r"(.*)(:[gs]etIamPolicy|/iam)", path):
            self.resources[policy[1]]
            if "policy" in body or method == "PUT":
                self.policies[policy[1]] = body.get("policy", body)
            return {**self.policies.get(policy[1], {}), "etag": "AA=="}
        if path.startswith("/compute/"):
            return self.compute(method, path, query, body)
        if path.endswith(("/o", "/anywhereCaches")) and method == "GET":
            return {"items": self.below(path)}
        if path.endswith(":listAttestationRules"):
            return {}
        if "/workloadIdentityPools" in path and method != "GET":
            return self.change_pool(method, path, query, body)
        if method == "POST":
            return self.create(path, query, body)
        if method == "DELETE":
            self.policies.pop(path, None)
            self.contents.pop(path, None)
            return self.resources.pop(path)
        self.resources[path].update(body.get("serviceAccount", body))
        return self.resources[path]

    @staticmethod
    def is_located(resource, path):
        """Whether the path is that of a bucket or a secret, or of a part of it. These have global paths."""
        return resource.startswith(("/storage/", "/secrets/")) and path.startswith(resource) and "/o/" not in resource

    def change_pool(self, method, path, query, body):
        """Creates or deletes a workload identity pool, or one of its providers."""
        if method == "POST":
            path += "/" + (query.get("workloadIdentityPoolId") or query["workloadIdentityPoolProviderId"])
            name = re.sub(r".*/locations/", "projects/1/locations/", path)
            self.resources[path] = body | {"name": name, "state": "ACTIVE"}
        return {
            "name": "operation",
            "done": True,
            "response": (self.resources.get if body else self.resources.pop)(path),
        }

    def has_role(self, path, roles, member):
        bindings = self.policies.get(path, {}).get("bindings", [])
        return any(one["role"].removeprefix("roles/") in roles and member in one["members"] for one in bindings)

    def below(self, path):
        return [resource for at, resource in self.resources.items() if at.rpartition("/")[0] == path]

    def create(self, path, query, body):
        if path.endswith("/serviceAccounts"):
            project = path.split("/")[4]
            name = f"{body['accountId']}@{project}.iam.gserviceaccount.com"
            body = {
                **body["serviceAccount"],
                "email": name,
                "projectId": project,
                "uniqueId": str(10**20 + next(self.numbers)),
            }
            body["name"] = f"projects/{project}/serviceAccounts/{name}"
        elif path.endswith("/secrets"):
            name = query["secretId"]
            body["name"] = f"{path.removeprefix('/secrets/v1/')}/{name}"
        else:
            name = body["name"]
            body = {"id": name, "projectNumber": "1", "storageClass": "STANDARD", **body}
        self.resources[f"{path}/{name}"] = body
        return body

    def upload(self, path, query, headers, data):
        """Returns the answer and its headers. An object of more than 16 MiB arrives in several requests."""
        if query.get("uploadType") == "resumable":
            number = str(next(self.numbers))
            self.uploads[number] = {"name": query.get("name"), **json.loads(data)}, bytearray()
            return {}, {"Location": f"http://127.0.0.1:{self.server_port}/upload{path}?upload_id={number}"}
        if "upload_id" in query:
            body, content = self.uploads[query["upload_id"]]
            content += data
            if headers["Content-Range"].endswith("/*"):
                return {}, {"X-Http-Status-Code-Override": "308"}
            del self.uploads[query["upload_id"]]
        else:
            boundary = b"\r\n--" + headers.get_boundary().encode()
            body, content = (part.partition(b"\r\n\r\n")[2] for part in data.split(boundary)[:2])
            body = {"name": query.get("name"), **json.loads(body)}
        body.update(
            md5Hash=base64.b64encode(hashlib.md5(content).digest()).decode(), generation=str(next(self.numbers))
        )
        self.contents[f"{path}/{body['name']}"] = bytes(content)
        return self.create(path, {}, body), {}

    def compute(self, method, path, query, body):
        parent, _, last = path.rpartition("/")
        if method == "GET":
            if last == "zones":
                url = f"{COMPUTE}{parent}/regions/"
                return {"items": [{"name": f"{at}-{zone}", "region": url + at} for at in REGIONS for zone in "abc"]}
            if last == "routers":
                return {"items": self.below(path)}
            if "/global/images/" in path or re.search(r"/(projects|zones|diskTypes|machineTypes)$", parent):
                return {"name": last, "selfLink": COMPUTE + path}
            return self.resources[path]
        if last == "listInstances":
            return {"items": self.resources[parent].get("members", [])}
        if method == "DELETE":
            self.delete(path)
        elif method in ("PUT", "PATCH"):
            self.resources[path].update(body)
        elif last == "setDeletionProtection":
            self.resources[parent]["deletionProtection"] = query["deletionProtection"] == "true"
        elif parent in self.resources:
            self.change(self.resources[parent], last, body)
        else:
            path = self.insert(path, body)
        return {"name": "operation", "status": "DONE", "targetLink": COMPUTE + path}

    def insert(self, collection, body):
        path, number = f"{collection}/{body['name']}", next(self.numbers)
        scope, _, kind = collection.rpartition("/")
        body.update(id=str(number), selfLink=COMPUTE + path, labelFingerprint="AA==", fingerprint="AA==")
        if place := re.search(r"/(zone|region)s/[^/]+$", scope):
            body[place[1]] = COMPUTE + scope
        if kind == "addresses":
            network = "198.19"
            if body.get("addressType") == "INTERNAL":
                subnet = self.resources["/compute/v1/projects/" + body["subnetwork"].partition("projects/")[2]]
                network = subnet["ipCidrRange"].rsplit(".", 2)[0]
            body["address"] = f"{network}.{number // 256}.{number % 256}"
        if kind == "instances":
            boot = body["disks"][0]
            disk = boot.pop("initializeParams")
            disk = {
                "name": body["name"],
                "sizeGb": disk["diskSizeGb"],
                "type": disk["diskType"],
                "sourceImage": disk["sourceImage"],
            }
            boot["source"] = COMPUTE + self.insert(f"{scope}/disks", disk)
            body["status"] = "RUNNING"
        self.resources[path] = body
        return path

    def delete(self, path):
        if "/instances/" in path:
            if self.resources[path].get("deletionProtection"):
                raise PermissionError("Resource cannot be deleted if it's protected against deletion.")
            del self.resources[path.replace("/instances/", "/disks/")]
            for group in self.below(path.rpartition("/instances/")[0] + "/instanceGroups"):
                self.change(group, "removeInstances", {"instances": [{"instance": path}]})
        del self.resources[path]

    def change(self, resource, verb, body):
        if verb in ("addInstances", "removeInstances"):
            paths = [one["instance"].partition("projects/")[2] for one in body["instances"]]
            named = [{"instance": f"{COMPUTE}/compute/v1/projects/{path}"} for path in paths]
            if verb == "addInstances" and any(one in resource.get("members", []) for one in named):
                raise PermissionError("memberAlreadyExists")
            others = [member for member in resource.get("members", []) if member not in named]
            resource["members"] = others + (named if verb == "addInstances" else [])
        else:
            resource.update(body)


class Handler(http.server.BaseHTTPRequestHandler):
    def handle_request(self):
        url = urllib.parse.urlsplit(self.path)
        path = urllib.parse.unquote(url.path).replace("/compute/beta/", "/compute/v1/")
        query = dict(urllib.parse.parse_qsl(url.query))
        data, status, headers = self.read_body(), 200, {}
        try:
            with self.server.lock:
                if path.startswith("/upload/"):
                    answer, headers = self.server.upload(path.removeprefix("/upload"), query, self.headers, data)
                else:
                    answer = self.server.answer(self.command, path, query, json.loads(data or "{}") or {})
                answer = json.dumps(answer)
        except KeyError as missing:
            status, answer = 404, json.dumps({"error": {"code": 404, "message": f"{missing} was not found"}})
        except PermissionError as error:
            status, answer = 400, json.dumps({"error": {"code": 400, "message": str(error)}})
        self.send_response(status)
        for header in {"Content-Type": "application/json", **headers}.items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(answer.encode())

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = handle_request

    def read_body(self):
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"] or 0))
        chunks = []
        while size := int(self.rfile.readline(), 16):
            chunks.append(self.rfile.read(size))
            self.rfile.readline()
        self.rfile.readline()
        return b"".join(chunks)

    def log_message(self, *_):
        pass
