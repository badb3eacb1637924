// Transactions, duplicates and the inbox, with each driver of the test's database.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { connect, url } from "./connect.js";
import { Inbox, InvalidMessage, ledgerPosted, NotInTransaction, type OutboxTransaction, publishAll } from "./outbox.js";

const { tx, execute } = await connect();
const message = (by: string) => ({ account: 2n ** 64n - 1n, by });
const KEPT = "kept: é🦀 '\"\\ ? $1 %s";
const BATCH = Array.from({ length: 1001 }, (_, n) => String(n));

async function direct(sql: string, parameters: string[]): Promise<{ rows: unknown[] }> {
    assert.ok("query" in tx);
    return tx.query(sql, parameters);
}

/** Checks the committed messages and their order, and empties the tables. */
async function expectStored(expected: string[]): Promise<void> {
    const text = url.startsWith("mysql") ? "CHAR" : "text";
    const rows = (await execute(`SELECT CAST(payload AS ${text}) AS body FROM outbox ORDER BY available_at, seq`)) as { body: string }[];
    assert.deepEqual(
        rows.map((row) => ledgerPosted.parse(row.body, ledgerPosted)),
        expected.map(message),
    );
    assert.equal((await execute("SELECT 1 FROM outbox_inbox")).length, expected.length ? 3 : 0);
    await execute("DELETE FROM outbox");
    await execute("DELETE FROM outbox_inbox");
}

async function work(tx: OutboxTransaction): Promise<void> {
    const [id, inbox] = [randomUUID(), new Inbox("ledger")];
    await assert.rejects(ledgerPosted.publishAll(tx, [message("valid"), message("\0")]), InvalidMessage);
    const dedup = { key: "é", periodMs: 60_000 };
    const options = [{ id, dedup }, { id }, { dedup }];
    const results = await publishAll(
        tx,
        options.map((options) => ledgerPosted.prepare(message(KEPT), options)),
    );
    assert.deepEqual(
        results.map((result) => result.duplicate),
        [false, true, true],
    );
    assert.deepEqual(await ledgerPosted.publishAll(tx, []), []);
    await ledgerPosted.publishAll(tx, BATCH.map(message));
    assert.deepEqual([await inbox.receive(tx, id), await inbox.receive(tx, id.toUpperCase())], [true, false]);
    for (const [position, newer] of [
        ["2", true],
        ["1", false],
        ["3", true],
    ] as const)
        assert.equal(await inbox.receiveNewerByPublisherClock(tx, "k", position), newer);
    for (const version of [-1, 9, 10]) assert.ok(await inbox.receiveNewer(tx, "v", version));
    assert.ok(!(await inbox.receiveNewer(tx, "v", BigInt(9))));
    await assert.rejects(inbox.receiveNewer(tx, "k", 9), /cannot compare/);
    await assert.rejects(inbox.receiveNewerByPublisherClock(tx, "v", "9"), /cannot compare/);
    await assert.rejects(inbox.receiveNewer(tx, "v", 1.5), /64-bit integer/);
}

async function expectRefused(tx: OutboxTransaction): Promise<void> {
    await assert.rejects(ledgerPosted.publish(tx, message("refused")), NotInTransaction);
    await assert.rejects(ledgerPosted.publish(tx, message("refused"), { dedup: { key: "a", periodMs: 0 } }), NotInTransaction);
    await assert.rejects(new Inbox("ledger").receive(tx, "refused"), NotInTransaction);
    await expectStored([]);
}

// Subscribers' copies hold a key against a period if every subscriber has one that is not dead.
if (url.startsWith("mysql")) await execute("SET autocommit = 1 /*M! , innodb_snapshot_isolation = OFF */");
for (const [states, periodMs, duplicate] of [
    [["delivered", "dead"], 1, false],
    [["delivered", "pending"], 1, true],
    [["pending", "pending"], 1, true],
    [["pending", "dead"], 1, false],
    [["delivered", "delivered"], 0, false],
] as const) {
    await execute("BEGIN");
    const copies = states.map((state, n) => `('${ledgerPosted.topic}', 's${String(n)}', 'key', 2, '${state}', '1')`);
    await execute(`INSERT INTO outbox (topic, subscriber, dedup_key, copies, state, payload) VALUES ${copies.join()}`);
    assert.equal((await ledgerPosted.publish(tx, message(KEPT), { dedup: { key: "key", periodMs } })).duplicate, duplicate);
    await execute("ROLLBACK");
}

if (url.startsWith("mysql")) {
    const other = await connect();
    await other.execute("SET innodb_lock_wait_timeout = 1");
    for (const duplicate of [false, true]) {
        await execute("BEGIN");
        const keyed = ledgerPosted.prepare(message(KEPT), { dedup: { key: "é🦀", periodMs: 0 } });
        assert.deepEqual(
            (await publishAll(tx, [keyed, keyed])).map((result) => result.duplicate),
            [duplicate, true],
        );
        await other.execute("BEGIN");
        await ledgerPosted.publish(other.tx, message("does not wait"));
        await other.execute("ROLLBACK");
        await execute("COMMIT");
    }
    await execute("DELETE FROM outbox");

    // The other INSERT would wait if the publish blocked all publishers, and the last UPDATE would fail if it had started a snapshot.
    await execute("SET autocommit = 1 /*M! , innodb_snapshot_isolation = ON */");
    await execute("CREATE TABLE node_stock AS SELECT 0 AS sold");
    for (const duplicate of [false, true]) {
        await execute("BEGIN");
        assert.equal((await ledgerPosted.publish(tx, message(KEPT), { dedup: { key: "node", periodMs: 1 } })).duplicate, duplicate);
        await other.execute("BEGIN");
        await other.execute("INSERT INTO outbox (id, topic, payload) VALUES (UNHEX(REPEAT('f', 32)), 'z', '{}')");
        await other.execute("ROLLBACK");
        await other.execute("UPDATE node_stock SET sold = sold + 1");
        await execute("UPDATE node_stock SET sold = sold + 1");
        await execute("COMMIT");
    }
    await execute("DELETE FROM outbox");
}

await expectRefused(tx);
for (const end of ["ROLLBACK", "COMMIT"]) {
    await execute("BEGIN");
    await execute("SAVEPOINT own");
    await ledgerPosted.publish(tx, message("undone"));
    await execute("ROLLBACK TO SAVEPOINT own");
    await work(tx);
    await execute(end);
    await expectStored(end === "COMMIT" ? [KEPT, ...BATCH] : []);
}

// A driver that runs statements one by one, and later. `end` gets into its queue after the first `statements` of a call.
for (const end of ["ROLLBACK", "COMMIT"]) {
    const dialect = url.startsWith("postgres") ? "postgres" : url.startsWith("mysql") ? "mysql" : "sqlite";
    for (const call of [
        (tx: OutboxTransaction) => ledgerPosted.publish(tx, message("overtaken")),
        (tx: OutboxTransaction) => ledgerPosted.publish(tx, message("overtaken"), { id: randomUUID(), dedup: { key: "k", periodMs: 1 } }),
        (tx: OutboxTransaction) => new Inbox("ledger").receive(tx, "overtaken"),
    ]) {
        for (let statements = 1; statements < 16; statements++) {
            let [queue, count]: [Promise<unknown>, number] = [Promise.resolve(), 0];
            const run = (sql: string, parameters: string[]): Promise<readonly unknown[]> => {
                const rows = queue.then(async () => ("run" in tx ? tx.run(sql, parameters) : (await direct(sql, parameters)).rows));
                queue = rows.catch(() => undefined);
                if (++count === statements) queueMicrotask(() => void run(end, []).catch(() => undefined));
                return rows;
            };
            await execute("BEGIN");
            const error: unknown = await call({ dialect, run }).then(
                () => undefined,
                (error: unknown) => error,
            );
            await (count < statements ? run(end, []) : queue);
            const rows = (await execute("SELECT 1 FROM outbox UNION ALL SELECT 1 FROM outbox_inbox")).length;
            // After a ROLLBACK, the call can also fail because it does not find its rows.
            if (end === "COMMIT" && error !== undefined) assert.ok(error instanceof NotInTransaction);
            assert.equal(rows, end === "COMMIT" && error === undefined ? 1 : 0, `${end} after ${String(statements)}`);
            await execute("DELETE FROM outbox");
            await execute("DELETE FROM outbox_inbox");
        }
    }
}

// Calls that overlap neither refuse nor undo each other.
await execute("BEGIN");
await Promise.all(
    [undefined, "a", undefined, "b"].map((key) =>
        ledgerPosted.publish(tx, message(KEPT), { dedup: key === undefined ? undefined : { key, periodMs: 1 } }),
    ),
);
assert.equal((await execute("SELECT 1 FROM outbox")).length, 4);
await execute("ROLLBACK");

if (url.startsWith("postgres")) {
    const pool = new (await import("pg")).Pool({ connectionString: url });
    // @ts-expect-error: a pool is not a transaction
    await expectRefused(pool);
    await expectRefused({ dialect: "postgres", run: async (sql, parameters) => (await pool.query(sql, parameters)).rows });

    // Without `await`, the ROLLBACK overtakes the INSERT.
    const client = await pool.connect();
    await client.query("BEGIN");
    await Promise.all([assert.rejects(ledgerPosted.publish(client, message("late")), NotInTransaction), client.query("ROLLBACK")]);
    await expectStored([]);

    const { default: postgres } = await import("postgres");
    const sql = postgres(url, { transform: postgres.pascal, prepare: false });
    // @ts-expect-error: a pool is not a transaction
    await expectRefused(sql);
    const fail = async (tx: OutboxTransaction) => {
        await ledgerPosted.publish(tx, message("undone"));
        throw new RangeError();
    };
    await assert.rejects(sql.begin(fail), RangeError);
    await sql.begin(async (tx) => {
        await assert.rejects(tx.savepoint(fail), RangeError);
        await work(tx);
    });
    await expectStored([KEPT, ...BATCH]);
}
process.exit(0);
