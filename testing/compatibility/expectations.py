"""The questions that the recorder asks, and what their answers must contain, given what it has sent."""

import json
import math
from urllib.parse import urlencode

from testing.compatibility import telemetry
from testing.compatibility.questions import Question, only
from testing.harness.client import CALLS
from testing.harness.traffic import HOUR
from testing.harness.waiting import eventually


class Expectations(list):
    """Each answer must have certain `texts` or a `total`. With `fields`, only those are kept, since others change."""

    def ctl(self, command, *texts, fields="", **options):
        self._add(Question(ctl=command.split(), **options), _has(texts), fields)

    def api(self, key, path, form, *texts, fields="", **options):
        self._add(Question(path=f"/api/v1/{path}?{urlencode(form)}", key=key, **options), _has(texts), fields)

    def total(self, key, query, second, total):
        question = Question(path=f"/api/v1/query?{urlencode({'query': query, 'time': second})}", key=key)
        self._add(question, lambda answer: math.isclose(_total(answer), total))

    def stage(self, stage, end, has_exemplars=True):
        for query, total in telemetry.totals(stage).items():
            self.total("shop", query, end, total)
        hour = {"start": end - HOUR, "end": end}
        self.api("shop", "series", hour | {"match[]": f'{CALLS}{{service_name="{stage}"}}'}, "POST /pay")
        if has_exemplars:
            self._exemplars(f'temperature{{job="{stage}"}}', end)

    def span_exemplars(self, stage, end):
        """They also name the callees. An edge that is killed loses those that it has not sent."""
        self._exemplars(f'{telemetry.LATENCY}{{service_name="{stage}"}}', end)
        form = {"service": stage, "start": end - HOUR, "end": end}
        self.api("shop", "services", form, f"{stage}-callee", fields="calls caller callee requests")

    def answered(self, installation):
        """Waits until each answer is right, and returns the questions with their answers."""

        def answer(question, is_right, fields):
            question.answer = only(question.ask(installation), fields)
            assert is_right(question.answer), f"the answer does not agree with what was sent: {question}"
            return question

        return [eventually(lambda entry=entry: answer(*entry)) for entry in self]

    def _exemplars(self, query, end):
        form = {"query": query, "start": end - HOUR, "end": end}
        self.api("shop", "query_exemplars", form, telemetry.trace_id(end)[:-3])

    def _add(self, question, is_right, fields=""):
        self.append((question, is_right, fields.split()))


def _has(texts):
    return lambda answer: all(text in json.dumps(answer) for text in texts)


def _total(answer):
    total = 0
    for series in answer["result"]:
        for _, value in series.get("values") or [series.get("value") or series["histogram"]]:
            total += float(value["count"] if isinstance(value, dict) else value)
    return total
