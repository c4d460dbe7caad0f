"""HTTP requests to a cloud. Only Python's own library is used, since a new machine has nothing else."""

import http.client
import urllib.error
import urllib.parse
import urllib.request

TIMEOUT_SECONDS = 30


class Failure(Exception):
    """Something that the next run may no longer meet. Its text has no secret."""


class Refused(Failure):
    def __init__(self, host, status, body):
        super().__init__(f"{host} answers {status}: {' '.join(body.split())[:400]}")
        self.status, self.body = status, body


def request(method, url, headers=None, body=None):
    """Returns the body of a successful answer."""
    host = urllib.parse.urlsplit(url).netloc
    try:
        prepared = urllib.request.Request(url, body, headers or {}, method=method)
        with urllib.request.urlopen(prepared, timeout=TIMEOUT_SECONDS) as answer:
            return answer.read()
    except urllib.error.HTTPError as error:
        raise Refused(host, error.code, error.read().decode(errors="replace")) from None
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"cannot reach {host}: {error}") from None
