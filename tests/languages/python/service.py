"""Answers one JSON request on each line. It parses the payload, and publishes it if the request says how to end the transaction."""

import functools
import json
import re
import sys
from datetime import UTC, datetime, timedelta
from typing import Any

import outbox
from connect import connect

TOPICS = {topic.topic: topic for topic in vars(outbox).values() if isinstance(topic, outbox.Topic)}
connection = functools.cache(connect)


def option(name: str, value: Any) -> tuple[str, Any]:
    """Converts an option from its form in TypeScript."""
    if name.endswith("Ms"):
        value = timedelta(milliseconds=value)
    elif name == "dedup":
        value = value["key"], timedelta(milliseconds=value["periodMs"])
    elif name == "at":
        value = datetime.fromtimestamp(value / 1000, UTC)
    return re.sub("([A-Z])", r"_\1", name.removesuffix("Ms")).lower(), value


for line in sys.stdin.buffer:
    request = json.loads(line)
    topic = TOPICS[request["topic"]]
    try:
        message = topic.parse(request["payload"].encode(), topic)
        if "end" in request:
            options = dict(option(*pair) for pair in request.get("options", {}).items())
            topic.prepare(message, **options)
            tx, execute = connection()
            execute("BEGIN")
            topic.publish(tx, message, **options)
            execute(request["end"])
        print(json.dumps({"Ok": topic.dumps(message)}), flush=True)
    except outbox.InvalidMessage as error:
        print(json.dumps({"Err": str(error)}), flush=True)
