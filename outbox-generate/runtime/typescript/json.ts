// JSON with exact integers. `JSON.parse` rounds those above 2^53, and `JSON.stringify` refuses a bigint.

/** Any JSON value. An integer is a bigint only if a number can't hold it. */
export type Json = null | boolean | number | bigint | string | Json[] | { [name: string]: Json };

/** A parsed object. serde refuses a repeated field of a struct, but not a repeated key of a map. */
class JsonObject extends Map<string, unknown> {
    repeated: Set<string> | undefined;
}

/** Parses every integer as a bigint, which keeps `1` apart from `1.0`. */
function parseJson(text: string): unknown {
    // After this check of the syntax, punctuation can be skipped.
    JSON.parse(text);
    const root: unknown[] = [];
    const open: (unknown[] | JsonObject)[] = [];
    let name: string | undefined;
    for (const [token] of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[\w.+-]+/g)) {
        const parent = open[open.length - 1] ?? root;
        if (token === "]" || token === "}") {
            open.pop();
            continue;
        }
        const container = token === "[" ? [] : token === "{" ? new JsonObject() : undefined;
        const value: unknown = container ?? (/^(0|-?[1-9]\d{0,308})$/.test(token) ? BigInt(token) : JSON.parse(token));
        if (Array.isArray(parent)) {
            parent.push(value);
        } else if (name === undefined) {
            name = value as string;
        } else {
            if (parent.has(name)) (parent.repeated ??= new Set()).add(name);
            parent.set(name, value);
            name = undefined;
        }
        if (container) open.push(container);
    }
    return root[0];
}

function writeJson(value: Json): string {
    if (typeof value === "bigint") return value.toString();
    if (Object.is(value, -0)) return "-0.0";
    if (Array.isArray(value)) return `[${value.map(writeJson).join(",")}]`;
    if (value === null || typeof value !== "object") return JSON.stringify(value);
    return `{${Object.entries(value)
        .map(([name, item]) => `${JSON.stringify(name)}:${writeJson(item)}`)
        .join(",")}}`;
}

/** Returns a number's digits without trailing zeros, and its power of ten. */
function decimal(number: string | number | bigint): [bigint, number] {
    const [mantissa = "", power = "0"] = String(number).replace(/^-/, "").split("e");
    const [whole = "", fraction = ""] = mantissa.split(".");
    const digits = (whole + fraction).replace(/0+$/, "");
    return [BigInt(digits), Number(power) + whole.length - digits.length];
}

export { decimal, JsonObject, parseJson, writeJson };
