// A connection to the test's database, by the driver that the guide shows for it.

import type { OutboxDriver, OutboxTransaction } from "./outbox.js";

export const url = process.env.DATABASE_URL ?? "";

export interface Connection {
    tx: OutboxTransaction;
    execute(sql: string): Promise<readonly unknown[]> | readonly unknown[];
}

export async function connect(): Promise<Connection> {
    if (url.startsWith("postgres")) {
        const client = new (await import("pg")).Client(url);
        await client.connect();
        return { tx: client, execute: async (sql) => (await client.query(sql)).rows };
    }
    if (url.startsWith("mysql")) {
        const connection = await (await import("mysql2/promise")).createConnection(url);
        const tx: OutboxDriver = {
            dialect: "mysql",
            run: async (sql, parameters) => {
                const [rows] = await connection.query(sql, parameters);
                return Array.isArray(rows) ? rows : [];
            },
        };
        return { tx, execute: (sql) => tx.run(sql, []) };
    }
    const db = new (await import("node-sqlite3-wasm")).default.Database(url.replace("sqlite://", ""));
    const tx: OutboxDriver = { dialect: "sqlite", run: (sql, parameters) => db.all(sql, parameters) };
    return { tx, execute: (sql) => tx.run(sql, []) };
}
