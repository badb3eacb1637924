// Validation, which reaches the same verdict as the Rust type.

import { Buffer } from "node:buffer";
import { decimal, type Json, JsonObject, parseJson, writeJson } from "./json.js";
import { SHAPES } from "./settings.js";

/** The base class of this file's errors. Errors of your driver pass through unchanged. */
export class OutboxError extends Error {
    override name = "OutboxError";
}

/** A message or an option breaks a rule. No SQL was sent, so the transaction is still usable. */
export class InvalidMessage extends OutboxError {
    override name = "InvalidMessage";
    /** The field or option, such as `lines[2].quantity`. Empty for the whole message. */
    readonly path: string;
    readonly reason: string;

    constructor(path: string, reason: string) {
        const field = path.replace(/^\./, "");
        super(field ? `\`${field}\` ${reason}` : `the value ${reason}`);
        this.path = field;
        this.reason = reason;
    }
}

interface Bounds {
    min?: number;
    max?: number;
}

/** The member by which a variant is recognized. Without a value, its presence is enough. */
interface VariantTag {
    field: string;
    value?: string;
}

interface TextShape extends Bounds {
    kind: "text";
    unit?: "bytes" | "characters" | "UTF-16 units";
    patterns?: { regex: RegExp; reason: string }[];
    uuid?: true;
    /** For the tag of a fallback variant: the tags of the other variants. */
    taken?: string[];
}

interface ObjectShape extends Bounds {
    kind: "object";
    /** An optional field with `written` may be missing only in a parsed payload. A default is JSON. */
    fields: { name: string; shape: JsonShape; optional?: true; written?: true; default?: string; requires?: string[] }[];
    /** For other members: the rules of their names, their values by name, and the values of the remaining ones. */
    names?: JsonShape;
    patterns?: { regex: RegExp; shape: JsonShape }[];
    rest?: JsonShape;
    closed?: true;
    tag?: VariantTag;
}

type JsonShape =
    | { kind: "any" | "null" | "boolean" }
    | { kind: "literal"; values: (string | number | boolean)[]; expected: string }
    | { kind: "integer"; min: bigint; max: bigint; divisors?: string[]; nonzero?: true; big?: true }
    | ({ kind: "float"; divisors?: string[]; single?: true; rounds?: true } & Bounds)
    | ({ kind: "list"; prefix?: JsonShape[]; item: JsonShape; unique?: true } & Bounds)
    | { kind: "tuple"; items: JsonShape[] }
    | { kind: "nullable" | "unpublished"; shape: JsonShape }
    | { kind: "union"; of: JsonShape[]; expected: string }
    | { kind: "reference"; name: string }
    | TextShape
    | ObjectShape;

interface JsonPlace {
    path: string;
    depth: number;
    /** Whether the value comes from the application, and not from `parseJson`. */
    writing: boolean;
    /** Set within a union: the outcomes of nested unions, which each alternative would otherwise repeat, in exponential time. */
    unions?: Map<unknown, Map<JsonShape[], UnionOutcome>>;
}

interface UnionOutcome {
    path: string;
    result: Json | WrongKind | InvalidMessage;
}

/** A value of another JSON type or variant. A union then reports the error of a different alternative. */
class WrongKind {
    readonly reason: string;

    constructor(reason: string) {
        this.reason = reason;
    }
}

const ANY: JsonShape = { kind: "any" };
/** The deepest nesting that a relay decodes. */
const DEEPEST = 127;

function ensure(holds: boolean, path: string, reason: string): asserts holds {
    if (!holds) throw new InvalidMessage(path, reason);
}

function ensureWithin<N extends number | bigint>(value: N, { min, max }: { min?: N; max?: N }, path: string, unit?: string): void {
    const broken =
        min !== undefined && value < min ? `least ${String(min)}` : max !== undefined && value > max ? `most ${String(max)}` : "";
    if (broken) throw new InvalidMessage(path, unit ? `must have at ${broken} ${unit}` : `must be at ${broken}`);
}

/** Divides decimals. As floats, 0.07 is no multiple of 0.01. */
function ensureMultiple(value: number | bigint, { divisors = [] }: { divisors?: string[] }, path: string): void {
    for (const divisor of divisors) {
        const [[digits, power], [step, least]] = [decimal(value), decimal(divisor)];
        const divides = digits === 0n || (power >= least && (digits * 10n ** BigInt(power - least)) % step === 0n);
        ensure(divides, path, `must be a multiple of ${divisor}`);
    }
}

/** Checks a text that is stored beside the payload. */
function storable(value: unknown, path: string, max: number): string {
    return checked({ kind: "text", unit: "bytes", max }, value, { path, depth: 0, writing: true }) as string;
}

/** Returns a UUID in lower case with hyphens, or undefined for any other text. */
function canonicalUuid(text: string): string | undefined {
    const lower = text.toLowerCase();
    const bare = /^(?:urn:uuid:(.{36})|\{(.{36})\})$/.exec(lower);
    const uuid = (bare?.[1] ?? bare?.[2] ?? lower).replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, "$1-$2-$3-$4-$5");
    return /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.test(uuid) ? uuid : undefined;
}

/** Returns a valid copy of the value, with its defaults. */
function checked(shape: JsonShape, value: unknown, at: JsonPlace): Json {
    const result = check(shape, value, at);
    if (result instanceof WrongKind) throw new InvalidMessage(at.path, result.reason);
    return result;
}

function below(at: JsonPlace, step: string): JsonPlace {
    return { ...at, path: at.path + step, depth: at.depth + 1 };
}

function check(shape: JsonShape, value: unknown, at: JsonPlace): Json | WrongKind {
    ensure(at.depth < DEEPEST || typeof value !== "object" || value === null, "", "is nested more than 127 levels deep");
    switch (shape.kind) {
        case "any":
            return checkAny(value, at);
        case "null":
            return value === null ? null : new WrongKind("must be null");
        case "boolean":
            return typeof value === "boolean" ? value : new WrongKind("must be a boolean");
        case "literal": {
            const plain = typeof value === "bigint" ? Number(value) : at.writing || typeof value !== "number" ? value : undefined;
            return shape.values.find((listed) => listed === plain) ?? new WrongKind(shape.expected);
        }
        case "integer": {
            if (at.writing && typeof value === "number" && Number.isInteger(value)) {
                ensure(Number.isSafeInteger(value), at.path, "is too large for a number, and may have been rounded; use a bigint");
                return check(shape, BigInt(value), at);
            }
            if (typeof value !== "bigint") return new WrongKind("must be an integer");
            ensureWithin(value, shape, at.path);
            ensureMultiple(value, shape, at.path);
            ensure(!shape.nonzero || value !== 0n, at.path, "must not be 0");
            return shape.big ? value : Number(value);
        }
        case "float": {
            if (typeof value !== "number" && typeof value !== "bigint") return new WrongKind("must be a number");
            const rounded = shape.single ? Math.fround(Number(value)) : Number(value);
            ensure(Number.isFinite(rounded), at.path, "must be finite");
            ensureWithin(rounded, shape, at.path);
            ensureMultiple(value, shape, at.path);
            if (typeof value === "number" || shape.rounds || Number.isSafeInteger(rounded)) return Number(value);
            // An integer stays a bigint if a number would be written with other digits.
            return decimal(value)[0] === decimal(rounded)[0] ? rounded : value;
        }
        case "text":
            return typeof value === "string" ? checkText(shape, value, at) : new WrongKind("must be a string");
        case "list": {
            if (!Array.isArray(value)) return new WrongKind("must be an array");
            ensureWithin(value.length, shape, at.path, "items");
            // Unlike `map`, this visits the holes of a sparse array.
            const items = Array.from(value, (item: unknown, n) => checked(shape.prefix?.[n] ?? shape.item, item, below(at, `[${String(n)}]`)));
            ensure(
                !(shape.unique && at.writing) || new Set(items.map(writeJson)).size === items.length,
                at.path,
                "must not have duplicates",
            );
            return items;
        }
        case "tuple":
            if (!Array.isArray(value)) return new WrongKind("must be an array");
            ensure(value.length === shape.items.length, at.path, `must have ${String(shape.items.length)} items`);
            return shape.items.map((item, n) => checked(item, value[n], below(at, `[${String(n)}]`)));
        case "object":
            return checkObject(shape, value, at);
        case "nullable":
            return value === null ? null : check(shape.shape, value, at);
        case "union":
            return checkUnion(shape.of, shape.expected, value, at);
        case "unpublished": {
            const result = check(shape.shape, value, at);
            ensure(!at.writing || result instanceof WrongKind, at.path, "is a variant that may be read, but not published");
            return result;
        }
        case "reference":
            return check(SHAPES[shape.name] ?? ANY, value, at);
    }
}

function checkAny(value: unknown, at: JsonPlace): Json | WrongKind {
    if (value === null || typeof value === "boolean") return value;
    if (typeof value === "bigint" && Number.isFinite(Number(value)) && !Number.isSafeInteger(Number(value))) return value;
    if (typeof value === "number" || typeof value === "bigint") return check({ kind: "float" }, value, at);
    if (typeof value === "string") return checkText({ kind: "text" }, value, at);
    const result = check(Array.isArray(value) ? { kind: "list", item: ANY } : { kind: "object", fields: [], rest: ANY }, value, at);
    return result instanceof WrongKind ? new WrongKind("must be JSON") : result;
}

function checkText(shape: TextShape, text: string, { path, writing }: JsonPlace): string {
    ensure(!/\p{Surrogate}/u.test(text), path, "contains half of a surrogate pair; do not cut a string inside a character");
    ensure(!writing || !text.includes("\0"), path, "contains U+0000, which can't be stored; remove it or encode it");
    ensure(!shape.taken?.includes(text), path, "is the tag of another variant");
    const { unit } = shape;
    ensureWithin(
        unit === "bytes" ? Buffer.byteLength(text) : unit === "characters" ? Array.from(text).length : text.length,
        shape,
        path,
        unit,
    );
    for (const { regex, reason } of shape.patterns ?? []) ensure(regex.test(text), path, reason);
    return shape.uuid ? (canonicalUuid(text) ?? text) : text;
}

function checkUnion(shapes: JsonShape[], expected: string, value: unknown, at: JsonPlace): Json | WrongKind {
    const unions = at.unions ?? new Map<unknown, Map<JsonShape[], UnionOutcome>>();
    const known = unions.get(value) ?? new Map<JsonShape[], UnionOutcome>();
    let outcome = known.get(shapes);
    if (outcome?.path !== at.path) {
        if (typeof value === "object") unions.set(value, known);
        outcome = { path: at.path, result: checkAlternatives(shapes, expected, value, { ...at, unions }, at.writing && !at.unions) };
        known.set(shapes, outcome);
    }
    if (outcome.result instanceof InvalidMessage) throw outcome.result;
    return outcome.result;
}

/** Takes the first alternative that declares every member, or else keeps the members of all matching alternatives. */
function checkAlternatives(shapes: JsonShape[], expected: string, value: unknown, at: JsonPlace, strict: boolean): UnionOutcome["result"] {
    const errors: InvalidMessage[] = [];
    let result: Json | undefined;
    for (const shape of shapes) {
        try {
            const copy = check(shape, value, at);
            if (copy instanceof WrongKind) continue;
            if (dropped(value, copy) === undefined) return copy;
            result = merged(value, result, copy);
        } catch (error) {
            if (!(error instanceof InvalidMessage)) throw error;
            errors.push(error);
        }
    }
    if (result === undefined) return errors[0] ?? new WrongKind(expected);
    const path = strict ? dropped(value, result) : undefined;
    if (path === undefined) return result;
    const unknown = new InvalidMessage(at.path + path, "is not a field of the message");
    return errors.find((error) => error.path === unknown.path) ?? unknown;
}

/** The members of an object, or the items of an array by their index. */
function membersOf(value: unknown): JsonObject {
    if (value instanceof JsonObject) return value;
    const entries = Object.entries(Array.isArray(value) ? Array.from<unknown>(value) : (value as object));
    return new JsonObject(entries.filter(([, item]) => item !== undefined));
}

/** Returns the path of a member that a checked copy lacks. */
function dropped(value: unknown, copy: unknown): string | undefined {
    if (typeof copy !== "object" || copy === null) return undefined;
    const kept = membersOf(copy);
    for (const [name, item] of membersOf(value)) {
        const path = kept.has(name) ? dropped(item, kept.get(name)) : "";
        if (path !== undefined) return (Array.isArray(copy) ? `[${name}]` : `.${name}`) + path;
    }
    return undefined;
}

/** Adds the members of a value that only the other checked copy has kept. */
function merged(value: unknown, copy: Json | undefined, other: Json): Json {
    if (typeof copy !== "object" || copy === null) return copy ?? other;
    const [members, result] = [membersOf(value), new Map(Object.entries(copy))];
    for (const [name, item] of membersOf(other)) {
        if (members.has(name)) result.set(name, merged(members.get(name), result.get(name), item as Json));
    }
    return Array.isArray(copy) ? [...result.values()] : Object.fromEntries(result);
}

function checkObject(shape: ObjectShape, value: unknown, at: JsonPlace): Json | WrongKind {
    // A Date or a Map has no members of its own, and would become `{}`.
    if (!(value instanceof JsonObject) && Object.prototype.toString.call(value) !== "[object Object]")
        return new WrongKind("must be an object");
    const members = membersOf(value);
    const { tag, names, patterns, rest } = shape;
    if (tag && (tag.value === undefined ? !members.has(tag.field) : members.get(tag.field) !== tag.value))
        return new WrongKind(`must be the variant \`${tag.value ?? tag.field}\``);
    ensureWithin(members.size, shape, at.path, "members");
    const result = new Map<string, Json>();
    for (const field of shape.fields) {
        const inner = below(at, `.${field.name}`);
        ensure(!members.repeated?.has(field.name), inner.path, "occurs twice");
        if (members.has(field.name)) {
            result.set(field.name, checked(field.shape, members.get(field.name), inner));
        } else if (field.default !== undefined) {
            result.set(field.name, checked(field.shape, parseJson(field.default), { ...inner, writing: false }));
        } else {
            ensure(field.optional === true && !(field.written && at.writing), inner.path, "is missing");
        }
    }
    // A publisher also writes the defaults.
    const present = at.writing ? result : members;
    for (const { name, requires } of shape.fields) {
        for (const other of requires ?? [])
            ensure(!present.has(name) || present.has(other), `${at.path}.${other}`, `is required with \`${name}\``);
    }
    for (const [name, item] of members) {
        if (result.has(name)) continue;
        if (names ?? patterns ?? rest) checked(names ?? ANY, name, below(at, ".(name)"));
        for (const pattern of patterns ?? []) {
            if (pattern.regex.test(name)) result.set(name, merged(item, result.get(name), checked(pattern.shape, item, below(at, ".*"))));
        }
        if (result.has(name)) continue;
        if (rest) {
            result.set(name, checked(rest, item, below(at, ".*")));
        } else if (shape.closed || !at.unions) {
            // An open alternative of a union skips this, because another alternative may declare the member.
            ensure(!at.writing, `${at.path}.${name}`, "is not a field of the message");
            ensure(!shape.closed, at.path, "has an unknown field");
        }
    }
    // Unlike an assignment, this makes `__proto__` an ordinary member.
    return Object.fromEntries(result);
}

export { canonicalUuid, checked, ensure, type JsonShape, storable, type VariantTag };
