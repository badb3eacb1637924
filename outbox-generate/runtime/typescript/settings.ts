// The generator defines these constants. They are declared here so that an editor can check the other modules by themselves.

import type { JsonShape } from "./validate.js";

export declare const MAX_PAYLOAD: number;
export declare const SQL: Record<string, string>;
export declare const SHAPES: Record<string, JsonShape>;
