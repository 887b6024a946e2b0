// Converts between stored text and validated values.

import { ClientError } from "../errors.ts";
import { warnOfUnusedOptions } from "../ignored-options.ts";
import { isError } from "../runtime/is-error.ts";
import type { Node } from "./schemas.ts";
import { DirectoryInput, pathOf } from "./directory-input.ts";

/** A validator that implements Standard Schema version 1, such as a zod, valibot or ArkType schema. */
export interface StandardSchema<Input = unknown, Output = Input> {
  /** The properties that the standard defines. */
  readonly "~standard": {
    readonly version: 1;
    /** Returns the validated value, or the issues found. */
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** The result of validating a value with a {@link StandardSchema}. */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/** One reason why a value does not match its schema. */
export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** Options for {@link TypedKey} and {@link TypedDirectory}. */
export interface TypedOptions {
  /** How values are stored. With `text`, the schema's input is the stored string itself. Default: `json`. */
  readonly format?: "json" | "text" | undefined;
}

/** A validated value, or the E_INVALID_VALUE error that explains why there is none. */
export type Decoded<T> =
  | { readonly value: T }
  | { readonly error: ClientError; readonly issues?: readonly SchemaIssue[] };

/** An error message lists this many issues. Its `cause` has all of them. */
const ISSUES_SHOWN = 3;

/** Encodes and decodes the values of one schema. */
export class Codec<Input, Output> {
  readonly #schema: StandardSchema<Input, Output>;
  readonly #isJson: boolean;

  /** @throws {ClientError} E_CONFIG */
  constructor(schema: StandardSchema<Input, Output>, options: TypedOptions) {
    const { format = "json" } = options;
    warnOfUnusedOptions("a typed key or directory", options, ["lease", "ttl"]);
    if (typeof schema?.["~standard"]?.validate !== "function") {
      throw new ClientError("E_CONFIG", "schema must be a Standard Schema, such as a zod or valibot schema");
    }
    if (format !== "json" && format !== "text") {
      throw new ClientError("E_CONFIG", `format must be "json" or "text", got ${JSON.stringify(format)}`);
    }
    this.#schema = schema;
    this.#isJson = format === "json";
  }

  /**
   * Returns the text to store, and the value that readers will get. It validates the text instead of the
   * input, so that a value that JSON changes, such as a Date or NaN, cannot become unreadable.
   *
   * @throws {ClientError} E_INVALID_VALUE
   */
  async encode(key: string, input: Input): Promise<{ readonly text: string; readonly value: Output }> {
    let text: unknown = input;
    try {
      if (this.#isJson) text = JSON.stringify(input);
    } catch (cause) {
      throw invalid(key, "not serializable as JSON", cause);
    }
    if (typeof text !== "string")
      throw invalid(key, this.#isJson ? "not serializable as JSON" : "not a string");
    const decoded = await this.decode(key, text);
    if ("error" in decoded) throw decoded.error;
    return { text, value: decoded.value };
  }

  /** Parses and validates a node's value, which is null for a directory. Never rejects. */
  async decode(key: string, text: string | null): Promise<Decoded<Output>> {
    if (text === null) return { error: invalid(key, "the key is a directory") };
    let parsed: unknown = text;
    try {
      if (this.#isJson) parsed = JSON.parse(text);
    } catch {
      // The parser's error quotes the value, which may be a secret.
      return { error: invalid(key, "not JSON") };
    }
    return this.#validate(key, parsed);
  }

  /** Validates a file, or a directory with all of its descendants as one object. Never rejects. */
  async decodeTree(key: string, node: Node): Promise<Decoded<Output>> {
    if (!node.dir || !this.#isJson) return this.decode(key, node.dir ? null : (node.value ?? ""));
    const input = new DirectoryInput(node);
    const earlier: SchemaIssue[] = [];
    for (;;) {
      const decoded = await this.#validate(key, input.build());
      if ("value" in decoded || decoded.issues === undefined) return decoded;
      const { length } = earlier;
      for (const issue of decoded.issues) if (input.fallBack(issue)) earlier.push(issue);
      if (earlier.length > length) continue;
      // If both readings of a key are invalid, either issue can be the one that matters.
      const paths = new Set(decoded.issues.map(pathOf));
      const issues = [...earlier.filter((issue) => paths.has(pathOf(issue))), ...decoded.issues];
      return {
        error: invalid(key, `the key is a directory, read as an object: ${summarize(issues)}`, issues),
      };
    }
  }

  /** Returns the schema's value for a missing key, if it accepts undefined. Never rejects. */
  async decodeMissing(key: string): Promise<Decoded<Output>> {
    const decoded = await this.#validate(key, undefined);
    return "error" in decoded ? { error: invalid(key, "the key does not exist") } : decoded;
  }

  async #validate(key: string, input: unknown): Promise<Decoded<Output>> {
    try {
      const result = await this.#schema["~standard"].validate(input);
      if (result.issues === undefined) return { value: result.value };
      return { error: invalid(key, summarize(result.issues), result.issues), issues: result.issues };
    } catch (cause) {
      // A transform such as `new URL(text)` throws on bad input.
      return { error: invalid(key, isError(cause) ? cause.message : String(cause), cause) };
    }
  }
}

function summarize(issues: readonly SchemaIssue[]): string {
  const shown = issues.slice(0, ISSUES_SHOWN).map(describe);
  if (issues.length > ISSUES_SHOWN) shown.push(`and ${issues.length - ISSUES_SHOWN} more`);
  return shown.join("; ");
}

function describe({ message, path = [] }: SchemaIssue): string {
  const field = path.map((step) => String(typeof step === "object" ? step.key : step)).join(".");
  return field === "" ? message : `${field}: ${message}`;
}

function invalid(key: string, reason: string, cause?: unknown): ClientError {
  return new ClientError("E_INVALID_VALUE", `invalid value for ${key}: ${reason}`, { key, cause });
}
