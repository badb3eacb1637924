// Database drivers, and the check that a transaction is open.

import { SQL } from "./settings.js";
import { OutboxError } from "./validate.js";

/** The statement would have committed by itself, so nothing was written. */
export class NotInTransaction extends OutboxError {
    override name = "NotInTransaction";

    constructor() {
        super("no transaction is open; pass the transaction or its connection instead of a pool, and await the call before it ends");
    }
}

/** Adapts the open transaction of any driver. */
export interface OutboxDriver {
    dialect: "postgres" | "mysql" | "sqlite";
    /**
     * Runs a statement, and returns its rows as objects or arrays. The placeholder is `$1` on Postgres, and `?` elsewhere. Calls that overlap
     * must run in their order.
     */
    run(sql: string, parameters: string[]): Promise<readonly unknown[]> | readonly unknown[];
}

/** A client of `pg` after BEGIN, the argument of `sql.begin` in `postgres`, or an adapter. `totalCount` and `savepoint` exclude pools. */
export type OutboxTransaction =
    | { query(sql: string, parameters: string[]): Promise<{ rows: unknown[] }>; totalCount?: never }
    | { unsafe(sql: string, parameters: string[]): PromiseLike<readonly unknown[]>; savepoint: unknown }
    | OutboxDriver;

function driverOf(tx: OutboxTransaction): OutboxDriver {
    const found = Object(tx) as Partial<Record<"run" | "dialect" | "unsafe" | "query" | "escapeLiteral" | "totalCount" | "begin", unknown>>;
    if (typeof found.dialect === "string" && "run" in tx) return tx;
    // A query on a pool could wait for the very connection that the caller holds.
    if (found.totalCount !== undefined || (found.unsafe && found.begin && !("savepoint" in tx))) throw new NotInTransaction();
    if (found.unsafe && "unsafe" in tx) return { dialect: "postgres", run: async (sql, parameters) => await tx.unsafe(sql, parameters) };
    if (found.escapeLiteral && "query" in tx)
        return { dialect: "postgres", run: async (sql, parameters) => (await tx.query(sql, parameters)).rows };
    throw new OutboxError("the first argument is not a transaction of `pg` or `postgres`; for another driver, pass { dialect, run }");
}

async function answers(driver: OutboxDriver, sql: string, parameters: string[] = []): Promise<string[]> {
    const rows: unknown = await driver.run(sql, parameters);
    if (!Array.isArray(rows)) throw new OutboxError("the adapter's `run` must return an array of rows, which is empty if there are none");
    return rows.map((row: unknown) => String(typeof row === "object" && row !== null ? Object.values(row)[0] : row));
}

/** Runs a named statement. Its parameter is bound as text, so that no driver encodes the JSON a second time. */
async function ask(driver: OutboxDriver, name: string, parameter: unknown): Promise<string[]> {
    const sql = SQL[`${driver.dialect}.${name}`];
    if (sql === undefined)
        throw new OutboxError(`this file has no statements for ${driver.dialect}; generate it with --dialect ${driver.dialect}`);
    const text = JSON.stringify(parameter);
    return answers(
        driver,
        sql,
        Array.from(sql.matchAll(/\?|\$1/g), () => text),
    );
}

/**
 * Starts a statement together with the checks around it. No `await` lies between their starts, so the driver queues no other task's statement
 * in between. Throws if a check finds that the transaction's savepoint is gone.
 */
async function together(before: Promise<unknown>[], statement: Promise<string[]>, after: Promise<unknown>[] = []): Promise<string[]> {
    await Promise.allSettled([...before, statement, ...after]);
    for (const check of [...before, ...after]) if (await fails(check, /does not exist/)) throw new NotInTransaction();
    return statement;
}

/** Whether a statement fails with the expected error, which an ORM may have wrapped. */
async function fails(statement: Promise<unknown>, expected: RegExp): Promise<boolean> {
    try {
        await statement;
        return false;
    } catch (error) {
        if (expected.test(`${String(error)} ${String((error as { cause?: unknown }).cause)}`)) return true;
        throw error;
    }
}

/** Runs a statement, and throws if the transaction had ended. An INSERT then leaves nothing. On Postgres, the INSERT itself checks. */
async function guarded(driver: OutboxDriver, statement: () => Promise<string[]>): Promise<string[]> {
    if (driver.dialect === "postgres") return statement();
    if (driver.dialect === "mysql") {
        // Outside a transaction, a savepoint ends with its statement.
        const checks = ["SAVEPOINT outbox_in_transaction", "RELEASE SAVEPOINT outbox_in_transaction"];
        return together(
            checks.map((sql) => execute(driver, sql)),
            statement(),
        );
    }
    const [begun, result] = [execute(driver, "BEGIN"), statement()];
    await Promise.allSettled([begun, result]);
    if (await fails(begun, /within a transaction/)) return result;
    await execute(driver, "ROLLBACK");
    throw new NotInTransaction();
}

async function execute(driver: OutboxDriver, sql: string): Promise<void> {
    await driver.run(sql, []);
}

/**
 * Throws unless a transaction is open. Postgres has no harmless statement that tells, so this returns the transaction's id there,
 * and a later statement compares its own with it.
 */
async function enlist(driver: OutboxDriver, earlier?: string): Promise<string | undefined> {
    if (driver.dialect !== "postgres") {
        await guarded(driver, () => Promise.resolve([]));
        return undefined;
    }
    const [id] = await answers(driver, "SELECT pg_current_xact_id()::text AS answer");
    if (id === undefined) throw new OutboxError("the adapter's `run` returned no rows for a SELECT; return the driver's rows");
    if (earlier !== undefined && id !== earlier) throw new NotInTransaction();
    return id;
}

export { ask, driverOf, enlist, execute, guarded, together };
