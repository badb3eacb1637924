// Publishing, which writes the same rows as the Rust library.

import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { ask, driverOf, enlist, execute, guarded, type OutboxDriver, type OutboxTransaction, together } from "./drivers.js";
import { type Json, parseJson, writeJson } from "./json.js";
import { MAX_PAYLOAD } from "./settings.js";
import { canonicalUuid, checked, ensure, InvalidMessage, OutboxError, storable, type VariantTag } from "./validate.js";

export interface PublishOptions {
    /** A UUID. A second message with the same id is skipped. The default is a new UUIDv7. */
    id?: string | undefined;
    /** Replaces the key that the message's key field gives. */
    key?: string | undefined;
    /**
     * A second message with the same topic and dedup key is skipped until the first one is delivered, and for at least `periodMs` after
     * that. The period also applies to `id`.
     */
    dedup?: { key: string; periodMs: number } | undefined;
    /** How long `id` is remembered after the delivery. Not with `dedup`. */
    dedupWindowMs?: number | undefined;
    /** How long until the message is due. Not for ordered topics. */
    delayMs?: number | undefined;
    /** When the message is due. Not for ordered topics. */
    at?: Date | undefined;
    /** How long after it is due the message expires. The default comes from the schema. */
    expiresInMs?: number | undefined;
    headers?: Record<string, string> | undefined;
    /** The W3C trace context, as OpenTelemetry's `propagation.inject` writes it. */
    trace?: { traceparent?: string; tracestate?: string } | undefined;
}

export interface Published {
    /** The id that you passed, or a new one. */
    id: string;
    /** Whether nothing was written, because the id or the dedup key was taken. */
    duplicate: boolean;
}

/** A valid message with its options, for `publishAll`. Get one from a topic's `prepare`. */
export interface Prepared {
    readonly id: string | undefined;
    readonly topic: string;
    readonly dedupKey: string | undefined;
    /** Whether the dedup key outlasts the delivery, so that subscribers' copies can hold it. */
    readonly hasPeriod: boolean;
    readonly bytes: number;
    /** The INSERT's values. Times are in the database's unit, of which a millisecond has `ticks`. */
    row(id: string, token: string | undefined, ticks: number): unknown[];
}

interface TopicContract {
    topic: string;
    version: number;
    shape: string;
    key?: { steps: string[]; tag?: VariantTag }[];
    tenant?: TopicContract["key"];
    ordered?: true;
    expiresMs?: number;
    deletes?: true;
    captured?: true;
}

/** One version of a message. */
export class Topic<M> {
    readonly topic: string;
    readonly version: number;
    private readonly contract: TopicContract;

    constructor(contract: TopicContract) {
        this.topic = contract.topic;
        this.version = contract.version;
        this.contract = contract;
    }

    /** Validates a message, and inserts it in your transaction. It is delivered only if you commit. */
    async publish(tx: OutboxTransaction, message: M, options?: PublishOptions): Promise<Published> {
        const [published] = (await publishAll(tx, [this.prepare(message, options)])) as [Published];
        return published;
    }

    /** Publishes messages in this order, with the same options. If one is invalid, none is written. */
    async publishAll(
        tx: OutboxTransaction,
        messages: Iterable<M>,
        options?: Omit<PublishOptions, "id" | "dedup" | "dedupWindowMs">,
    ): Promise<Published[]> {
        const prepared = Array.from(messages, (message) => this.prepare(message, options));
        ensure(prepared.every(isFresh), "options", "can't give several messages one id or dedup key; use `prepare` for each");
        return publishAll(tx, prepared);
    }

    /** Validates a message and its options, without any I/O. */
    prepare(message: M, options: PublishOptions = {}): Prepared {
        return prepare(this.contract, this.checked(message, true), options);
    }

    /** Validates a message, and returns its payload. Unlike `JSON.stringify`, this accepts a bigint. */
    stringify(message: M): string {
        return writeJson(this.checked(message, true));
    }

    /**
     * Parses and validates a payload. Pass the raw body, because `JSON.parse` rounds large integers.
     *
     * `request` has the topic and the version that arrived with it, as in the result of `verifyWebhook`. Another topic or version is an
     * `InvalidMessage`, because its fields can have another meaning.
     */
    parse(payload: string | Uint8Array, request: { readonly topic: string | undefined; readonly version: number | undefined }): M {
        if (typeof payload !== "string" && !ArrayBuffer.isView(payload))
            throw new OutboxError("`parse` needs the raw body, as a string or as bytes");
        // A mistake in the call must not dead-letter every message, and the compiler may not have checked it.
        const given = Object(request) as Record<string, unknown>;
        if (!("topic" in given && "version" in given && ["number", "undefined"].includes(typeof given["version"])))
            throw new OutboxError("`parse` needs the `topic` and the numeric `version` that arrived; pass the result of `verifyWebhook`");
        const { topic = "missing", version = "missing" } = request;
        ensure(request.topic === this.topic, "topic", `is ${topic}, but must be ${this.topic}`);
        ensure(version === this.version, "version", `is ${String(version)}, but must be ${String(this.version)}`);
        let value: unknown;
        try {
            value = parseJson(
                typeof payload === "string" ? payload : new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(payload),
            );
        } catch {
            // The parser's own error quotes the payload.
            throw new InvalidMessage("", "is not JSON in UTF-8");
        }
        return this.checked(value, false) as M;
    }

    private checked(value: unknown, writing: boolean): Json {
        return checked({ kind: "reference", name: this.contract.shape }, value, { path: "", depth: 0, writing });
    }
}

const LONGEST_KEY = 1024;
const LONGEST_HEADERS = 1024 * 1024;
const LONGEST_MS = 100 * 365 * 24 * 60 * 60 * 1000;
const OPTIONS = ["id", "key", "dedup", "dedupWindowMs", "delayMs", "at", "expiresInMs", "headers", "trace"];

function prepare(contract: TopicContract, message: Json, options: PublishOptions): Prepared {
    for (const name of Object.keys(options)) ensure(OPTIONS.includes(name), name, `is not an option; use one of ${OPTIONS.join(", ")}`);
    const payload = writeJson(message);
    const size = Buffer.byteLength(payload);
    ensure(
        size <= MAX_PAYLOAD,
        "",
        `has ${String(size)} bytes, and the limit is ${String(MAX_PAYLOAD)}; publish less, or raise --max-payload`,
    );

    const { key = keyOf(contract.key, message), dedup } = options;
    if (key !== undefined) storable(key, "key", LONGEST_KEY);
    const period = duration(dedup?.periodMs, "dedup.periodMs", 0);
    ensure(dedup === undefined || period !== undefined, "dedup", "must be `{ key, periodMs }`");
    const dedupKey = dedup === undefined ? undefined : storable(dedup.key, "dedup.key", LONGEST_KEY);
    const id = options.id === undefined ? undefined : canonicalUuid(storable(options.id, "id", LONGEST_KEY));
    ensure(id !== undefined || options.id === undefined, "id", "must be a UUID");
    const idWindow = duration(options.dedupWindowMs, "dedupWindowMs", 1);
    ensure(idWindow === undefined || dedup === undefined, "dedupWindowMs", "can't be combined with `dedup`, whose period applies to `id`");
    ensure(idWindow === undefined || id !== undefined, "dedupWindowMs", "needs `id`");

    const delay = duration(options.delayMs, "delayMs", 0) ?? 0;
    const at = options.at === undefined ? undefined : Math.max(0, options.at instanceof Date ? options.at.getTime() : NaN);
    ensure(at === undefined || at <= Date.now() + LONGEST_MS, "at", "must be a valid Date, at most 100 years from now");
    ensure(at === undefined || delay === 0, "at", "can't be combined with `delayMs`");
    if (contract.ordered) {
        ensure(key !== undefined, "key", "is required, because the topic is ordered");
        ensure(at === undefined && delay === 0, delay ? "delayMs" : "at", "can't be used, because the topic is ordered");
    }
    const expires = duration(options.expiresInMs, "expiresInMs", 1) ?? contract.expiresMs;
    const onExpiry = expires === undefined ? null : contract.deletes ? "delete" : "dead";
    if (contract.captured) {
        const reason = "because change data capture reads the message immediately";
        ensure(at === undefined && delay === 0, delay ? "delayMs" : "at", `can't be used, ${reason}`);
        ensure(expires === undefined, "expiresInMs", `can't be used, and neither can the schema's \`expires\`, ${reason}`);
        ensure(period !== 0, "dedup.periodMs", `must be positive, ${reason}`);
    }
    // Only relays use lanes and shares.
    const [lane, share] = contract.captured ? [0, 0] : [contract.ordered ? laneOf(key) : 0, laneOf(keyOf(contract.tenant, message))];
    const headers = headersOf(options);
    return {
        id,
        topic: contract.topic,
        dedupKey,
        hasPeriod: Boolean(period),
        bytes: size + Buffer.byteLength([headers, key, dedupKey].join("")),
        row: (rowId, token, ticks) => [
            rowId,
            contract.topic,
            contract.version,
            key,
            payload,
            headers,
            ...(at === undefined ? [delay * ticks, null] : [null, at * ticks]),
            dedupKey,
            token,
            lane,
            0,
            share,
            expires,
            onExpiry,
            // The library marks a period of zero in the column `late_replacements`.
            period === 0 ? 0 : null,
            period === 0 ? null : (period ?? idWindow),
        ],
    };
}

function duration(ms: number | undefined, name: string, least: number): number | undefined {
    if (ms === undefined) return undefined;
    ensure(Number.isFinite(ms) && Math.ceil(ms) >= least && ms <= LONGEST_MS, name, `must be between ${String(least)} ms and 100 years`);
    return Math.ceil(ms);
}

function headersOf({ headers = {}, trace }: PublishOptions): string | null {
    const all = new Map<string, string>();
    for (const [path, value] of Object.entries({ trace: trace ?? {}, headers })) {
        const texts = checked({ kind: "object", fields: [], rest: { kind: "text" } }, value, {
            path,
            depth: 0,
            writing: true,
        });
        for (const [name, text] of Object.entries(texts as Record<string, string>)) all.set(name, text);
    }
    for (const name of ["outbox-expires", "outbox-replaces"]) ensure(!all.has(name), `headers.${name}`, "is reserved; remove it");
    // A consumer that passes on its headers also passes on these, which describe the message that it received.
    all.delete("outbox-message-id");
    all.delete("outbox-position");
    return all.size ? storable(JSON.stringify(Object.fromEntries(all)), "headers", LONGEST_HEADERS) : null;
}

function keyOf(paths: TopicContract["key"], message: Json): string | undefined {
    const member = (value: unknown, name: string): unknown => Object.getOwnPropertyDescriptor(value ?? {}, name)?.value;
    const path = paths?.find(
        ({ tag }) =>
            !tag || (tag.value === undefined ? member(message, tag.field) !== undefined : member(message, tag.field) === tag.value),
    );
    return (path?.steps.reduce(member, message) as string | number | bigint | null | undefined)?.toString();
}

/** The lane of a key or the share of a tenant, from 1 to 16, by its FNV-1a hash. */
function laneOf(key: string | undefined): number {
    if (key === undefined) return 0;
    let hash = 0xcbf29ce484222325n;
    for (const byte of Buffer.from(key)) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
    return Number(((hash >> 32n) ^ hash) & 0xfn) + 1;
}

/** A UUIDv7. */
function newId(): string {
    const bytes = randomBytes(16);
    bytes.writeUIntBE(Date.now(), 0, 6);
    bytes[6] = 0x70 | (bytes.readUInt8(6) & 0x0f);
    bytes[8] = 0x80 | (bytes.readUInt8(8) & 0x3f);
    return bytes.toString("hex").replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

function isFresh({ id, dedupKey }: Prepared): boolean {
    return id === undefined && dedupKey === undefined;
}

/** Groups messages for one INSERT each, by id. A repeated id starts a new chunk, so that each message gets its own result. */
function* chunks(messages: Prepared[]): Generator<Map<string, Prepared>> {
    let chunk = new Map<string, Prepared>();
    let bytes = 0;
    for (const message of messages) {
        const id = message.id ?? newId();
        bytes += message.bytes;
        if (chunk.size && (chunk.size === 1000 || bytes > 1024 * 1024 || chunk.has(id))) {
            yield chunk;
            chunk = new Map();
            bytes = message.bytes;
        }
        chunk.set(id, message);
    }
    if (chunk.size) yield chunk;
}

/** Publishes messages of any topics in this order, each with its own options. */
export async function publishAll(tx: OutboxTransaction, messages: Iterable<Prepared>): Promise<Published[]> {
    const all = Array.from(messages);
    const driver = driverOf(tx);
    const transaction = await enlist(driver);
    const ticks = driver.dialect === "sqlite" ? 1 : 1000;
    const results: Published[] = [];
    for (const chunk of chunks(all)) {
        const written = new Set(
            driver.dialect === "mysql"
                ? await insertOnMysql(driver, chunk)
                : await guarded(driver, () =>
                      ask(
                          driver,
                          "insert",
                          Array.from(chunk, ([id, message]) => message.row(id, transaction, ticks)),
                      ),
                  ),
        );
        // In another transaction than this one, the INSERT writes nothing.
        if (transaction !== undefined && written.size === 0) await enlist(driver, transaction);
        for (const [id, message] of chunk) {
            if (!written.has(id) && isFresh(message))
                throw new OutboxError("the INSERT skipped a message; check the table's triggers, and that the adapter returns all rows");
            results.push({ id, duplicate: !written.has(id) });
        }
    }
    return results;
}

/** The new rows are recognized by a temporary token, which is then removed. MariaDB's INSERT returns it, and MySQL needs a query. */
async function insertOnMysql(driver: OutboxDriver, chunk: Map<string, Prepared>): Promise<string[]> {
    const token = randomBytes(16).toString("hex");
    const rows = new Map(Array.from(chunk, ([id, message]) => [id.replace(/-/g, ""), message]));
    const taken = await takenKeys(driver, Array.from(rows.values()));
    for (const [rowId, { id, topic, dedupKey }] of rows) {
        if (dedupKey === undefined) continue;
        const key = JSON.stringify([topic, dedupKey]);
        if (taken.has(key)) rows.delete(rowId);
        else if (id === undefined) taken.add(key);
    }
    const own = Array.from(rows)
        .filter(([, message]) => message.id !== undefined)
        .map(([id]) => [id]);
    // A message is also a duplicate if a subscriber still has a copy of it.
    for (const copy of own.length ? await guarded(driver, () => ask(driver, "existing_copies", own)) : [])
        rows.delete((JSON.parse(copy) as [string])[0]);
    const values = Array.from(rows, ([id, message]) => message.row(id, token, 1000));
    const returned = await guarded(driver, () => ask(driver, "insert", values));
    const written = returned.length
        ? returned.map((row) => JSON.parse(row) as [string, string | null]).flatMap(([id, carried]) => (carried === token ? [id] : []))
        : await ask(
              driver,
              "written",
              Array.from(rows.keys(), (id) => [id, token]),
          );
    await ask(
        driver,
        "untoken",
        written.map((id) => [id, token]),
    );
    return written.map((id) => canonicalUuid(id) ?? id);
}

type SeenRow = [id: string, topic: string, key: string, state: string, subscriber: string, message: unknown, copies: number | null];

/** Looks dedup keys up without a lock, and locks their published rows by id. An INSERT that ran into a key would block other publishers. */
async function takenKeys(driver: OutboxDriver, messages: Prepared[]): Promise<Set<string>> {
    const keyed = messages.filter(({ dedupKey }) => dedupKey !== undefined);
    const keys = keyed.map(({ topic, dedupKey, hasPeriod }) => [topic, dedupKey, Number(hasPeriod)]);
    if (keys.length === 0) return new Set();
    // If the lookup is the transaction's first statement, the rollback discards the snapshot that it has taken.
    const seen = new Set(
        await together([execute(driver, "SAVEPOINT outbox_dedup_keys")], ask(driver, "seen_by_key", keys), [
            execute(driver, "ROLLBACK TO SAVEPOINT outbox_dedup_keys"),
        ]),
    );
    const published: string[] = [];
    const taken = new Set<string>();
    const alive = new Map<string, number>();
    const subscribers = new Map<string, number>();
    for (const row of seen) {
        const [id, topic, dedupKey, state, subscriber, , copies] = JSON.parse(row) as SeenRow;
        const key = JSON.stringify([topic, dedupKey]);
        if (subscriber === "") published.push(id);
        else if (state !== "dead") alive.set(key, (alive.get(key) ?? 0) + 1);
        if (copies !== null) subscribers.set(key, Math.max(copies, subscribers.get(key) ?? 0));
    }
    // Copies hold a key if every subscriber has one that is not dead.
    for (const [key, count] of alive) if (count >= (subscribers.get(key) ?? Infinity)) taken.add(key);
    for (const row of published.length ? await guarded(driver, () => ask(driver, "lock_seen", published)) : [])
        taken.add(JSON.stringify((JSON.parse(row) as unknown[]).slice(1, 3)));
    return taken;
}

export { LONGEST_KEY };
