"""Sends the records on standard input with a broker's usual Python client: `produce.py KIND HOST:PORT DESTINATION`."""

import asyncio
import base64
import hmac
import http.client
import json
import sys
import time

KIND, ADDRESS, DESTINATION = sys.argv[1:]
RECORDS = [(record["headers"], base64.b64decode(record["body"])) for record in json.load(sys.stdin)]


def to_kafka() -> None:
    from confluent_kafka import Producer

    # tansu reports a wrong end offset after a batch of several records.
    producer = Producer({"bootstrap.servers": ADDRESS, "batch.num.messages": 1})
    for headers, body in RECORDS:
        producer.produce(DESTINATION, body, key=(7).to_bytes(8, "big"), headers=headers)
    assert producer.flush(60) == 0


def to_nats() -> None:
    import nats

    async def send() -> None:
        client = await nats.connect(f"nats://{ADDRESS}")
        for headers, body in RECORDS:
            await client.jetstream().publish(DESTINATION, body, headers=headers, timeout=60)
        await client.close()

    asyncio.run(send())


def to_rabbitmq() -> None:
    import pika

    with pika.BlockingConnection(pika.URLParameters(f"amqp://{ADDRESS}")) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for headers, body in RECORDS:
            correlation_id = headers.pop("latin-1", "request").encode("latin-1")
            properties = pika.BasicProperties(message_id=headers.pop("id", None), correlation_id=correlation_id, headers=headers)
            channel.basic_publish("", DESTINATION, body, properties)


def to_redis() -> None:
    import redis

    client = redis.from_url(f"redis://{ADDRESS}")
    for headers, body in RECORDS:
        client.xadd(DESTINATION, {**headers, "payload": body})


def to_sqs() -> None:
    import botocore.session  # type: ignore[import-untyped, import-not-found, unused-ignore]

    client = botocore.session.Session().create_client(
        "sqs", "eu-central-1", endpoint_url=f"http://{ADDRESS}", aws_access_key_id="test", aws_secret_access_key="test"
    )
    for headers, body in RECORDS:
        is_text = body.isascii() and b"\0" not in body
        named = headers if is_text else {**headers, "outbox-encoding": "base64"}
        attributes = {name: {"DataType": "String", "StringValue": value} for name, value in named.items()}
        text = (body if is_text else base64.b64encode(body)).decode()
        client.send_message(QueueUrl=DESTINATION, MessageBody=text, MessageAttributes=attributes)


def to_webhook() -> None:
    """Signs as GitHub does, with the destination as the secret."""
    for headers, body in RECORDS:
        signed = {
            "kind": headers["kind"],
            "x-github-event": "push",
            "x-github-delivery": headers.get("id", ""),
            "x-hub-signature-256": "sha256=" + hmac.digest(DESTINATION.encode(), body, "sha256").hex(),
        }
        status = 503
        while status == 503:
            time.sleep(0.01)
            connection = http.client.HTTPConnection(ADDRESS)
            connection.request("POST", "/", body, signed)
            status = connection.getresponse().status
        assert status == 200, status


globals()[f"to_{KIND}"]()
