import { env } from "node:process";
import js from "@eslint/js";
import ts from "typescript-eslint";

// The rules that need types run the compiler a second time, so they are left to `scripts/test --full`.
const typed = ts.configs.strictTypeChecked.map((config) => ({
    ...config,
    files: ["outbox.ts"],
    languageOptions: { ...config.languageOptions, parserOptions: { projectService: true } },
}));

export default [js.configs.recommended, ...ts.configs.strict, ...ts.configs.stylistic, ...(env.OUTBOX_TEST_FULL ? typed : [])];
