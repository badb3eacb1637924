// For consumers: the inbox, and the signature of a webhook.

import { Buffer } from "node:buffer";
import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { ask, driverOf, enlist, guarded, type OutboxTransaction } from "./drivers.js";
import { LONGEST_KEY } from "./publish.js";
import { canonicalUuid, ensure, OutboxError, storable } from "./validate.js";

/** Remembers which messages a consumer has handled, in the same transaction as their effects. */
export class Inbox {
    private readonly consumer: string;

    constructor(consumer: string) {
        if (!/^[a-z0-9._-]{1,255}$/.test(consumer))
            throw new OutboxError("an inbox's name has 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`");
        this.consumer = consumer;
    }

    /** Returns true for the first arrival of a message. Waits for any other transaction that is handling the same message. */
    async receive(tx: OutboxTransaction, id: string): Promise<boolean> {
        return record(tx, "receive", [this.consumer, inboxId(id, "id"), null]);
    }

    /** Returns true if `version`, a number from the payload, is higher than all that were received for its key. */
    async receiveNewer(tx: OutboxTransaction, key: string, version: number | bigint): Promise<boolean> {
        const isValid = typeof version === "bigint" ? BigInt.asIntN(64, version) === version : Number.isSafeInteger(version);
        ensure(isValid, "version", "must be a 64-bit integer; for an `outbox-position`, call `receiveNewerByPublisherClock`");
        // With the offset and a fixed width, the marks sort as their numbers do.
        const digits = (BigInt(version) + BigInt(2 ** 63)).toString().padStart(20, "0");
        return record(tx, "advance", [`${this.consumer}/keys`, inboxId(key, "key"), VERSION_MARK + digits]);
    }

    /** Like `receiveNewer`, for the header `outbox-position`. If the publisher's clock steps back, a newer message counts as stale. */
    async receiveNewerByPublisherClock(tx: OutboxTransaction, key: string, position: string): Promise<boolean> {
        ensure(storable(position, "position", 255) !== "", "position", "must not be empty");
        return record(tx, "advance", [`${this.consumer}/keys`, inboxId(key, "key"), position]);
    }
}

const VERSION_MARK = "~v";

function inboxId(id: string, name: string): string {
    ensure(storable(id, name, LONGEST_KEY) !== "", name, "must not be empty");
    return canonicalUuid(id) ?? id;
}

async function record(tx: OutboxTransaction, statement: string, values: (string | null)[]): Promise<boolean> {
    const driver = driverOf(tx);
    const transaction = await enlist(driver);
    const row = [...values, randomBytes(16).toString("hex"), transaction ?? null];
    const changed = await guarded(driver, () => ask(driver, statement, row));
    // In another transaction than this one, the statement writes nothing.
    if (transaction !== undefined && changed.length === 0) await enlist(driver, transaction);
    if (driver.dialect !== "mysql" && (changed.length > 0 || statement === "receive")) return changed.length > 0;
    const found = (await ask(driver, "received", row)).map((answer) => JSON.parse(answer) as [number, unknown, unknown, string | null]);
    const marks = [values[2], ...found.map((answer) => answer[3])].flatMap((mark) => mark ?? []);
    if (new Set(marks.map((mark) => mark.startsWith(VERSION_MARK))).size > 1)
        throw new OutboxError("this inbox cannot compare a version with a position; give the inbox a new name when you switch");
    // The row has this call's token only if this call wrote it.
    return found.some((answer) => answer[0] === 1);
}

/** A request is not from your relay, or is too old. Answer it with 401. */
export class InvalidSignature extends OutboxError {
    override name = "InvalidSignature";
}

/** The headers of a verified request. The signature covers only the id, the time and the body. */
export interface VerifiedWebhook {
    /** The same on every attempt. Pass it to the inbox. */
    id: string;
    topic: string | undefined;
    version: number | undefined;
    key: string | undefined;
    position: string | undefined;
}

/** Checks a Standard Webhooks signature against the raw body. Pass several secrets while you rotate them. */
export function verifyWebhook(
    secrets: string | readonly string[],
    headers: Record<string, string | string[] | undefined> | { get(name: string): string | null },
    body: string | Uint8Array,
    toleranceMs = 300_000,
): VerifiedWebhook {
    const keys = [secrets].flat().map((secret) => Buffer.from(/^whsec_([A-Za-z0-9+/]+=*)$/.exec(secret)?.[1] ?? "", "base64"));
    if (keys.length === 0 || keys.some((key) => key.length < 24))
        throw new OutboxError("a webhook's secret is `whsec_` followed by at least 24 bytes in base64");
    if (typeof body !== "string" && !ArrayBuffer.isView(body))
        throw new OutboxError("`verifyWebhook` needs the raw body; do not parse it first");
    const header = (name: string): string | undefined => {
        const value: unknown =
            typeof headers.get === "function"
                ? headers.get(name)
                : Object.entries(headers).find(([found]) => found.toLowerCase() === name)?.[1];
        return Array.isArray(value) ? value.join(" ") : typeof value === "string" ? value : undefined;
    };
    const [id, time, signatures] = ["webhook-id", "webhook-timestamp", "webhook-signature"].map(header);
    if (!id || !time || !signatures) throw new InvalidSignature("the request is not signed; set `secrets` for the relay's destination");
    if (!(/^\d{1,12}$/.test(time) && Math.abs(Date.now() - Number(time) * 1000) <= toleranceMs)) {
        throw new InvalidSignature("the request's timestamp is outside the tolerance; check the clocks of both machines");
    }
    const expected = keys.map((key) =>
        Buffer.from(`v1,${createHmac("sha256", key).update(`${id}.${time}.`).update(body).digest("base64")}`),
    );
    const given = signatures.split(" ").map((signature) => Buffer.from(signature));
    if (!given.some((one) => expected.some((other) => one.length === other.length && timingSafeEqual(one, other)))) {
        throw new InvalidSignature("the signature does not match; check the secret, and pass the body exactly as it arrived");
    }
    const [version, key] = [header("outbox-version") ?? header("ce-dataversion") ?? "", header("outbox-key") ?? header("ce-partitionkey")];
    return {
        id,
        topic: header("outbox-topic"),
        version: /^\d{1,10}$/.test(version) ? Number(version) : undefined,
        key: key?.replace(/(%[0-9a-f]{2})+/gi, (escapes) => Buffer.from(escapes.replace(/%/g, ""), "hex").toString()),
        position: header("outbox-position"),
    };
}
