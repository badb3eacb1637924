// Answers one JSON request on each line. It parses the payload, and publishes it if the request says how to end the transaction.

import { createInterface } from "node:readline";
import { connect, type Connection } from "./connect.js";
import * as outbox from "./outbox.js";

const topics = Object.values<unknown>(outbox).filter((value) => value instanceof outbox.Topic);
let connection: Connection | undefined;

for await (const line of createInterface({ input: process.stdin })) {
    const { topic: name, payload, end, options = {} } = JSON.parse(line);
    const topic = topics.find(({ topic }) => topic === name) as outbox.Topic<unknown>;
    try {
        const message = topic.parse(Buffer.from(payload), topic);
        if (end) {
            const given = { ...options, at: options.at && new Date(options.at) };
            topic.prepare(message, given);
            connection ??= await connect();
            await connection.execute("BEGIN");
            await topic.publish(connection.tx, message, given);
            await connection.execute(end);
        }
        console.log(JSON.stringify({ Ok: topic.stringify(message) }));
    } catch (error) {
        if (!(error instanceof outbox.InvalidMessage)) throw error;
        console.log(JSON.stringify({ Err: error.message }));
    }
}
