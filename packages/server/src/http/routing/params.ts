// Parses and validates the query parameters and JSON bodies of declared routes. Invalid input is error 209.

import { isUtf8 } from "node:buffer";
import { findBadEscape } from "@kv/http/internal";
import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import { decodeFormText, describeBadEscape } from "../encoding/percent.ts";

/** Causes quote the client's input, so they are truncated. */
const CAUSE_MAX_UNITS = 200;

/** Enough for any body that carries no values. */
const SMALL_BODY_BYTES = 65_536;

/** Finds a byte above 127 in a body that has one character per byte. */
export const NON_ASCII: RegExp = /[\x80-\xff]/;

/** How the router reads a request body. */
export interface BodyFormat<Body> {
  /** A longer body is error 602. */
  readonly limitBytes: number;
  /** Describes the body in OpenAPI. */
  readonly schema: z.ZodType;
  /** The media type. Default: JSON. */
  readonly type?: string;
  /** Parses a body that has one character per byte. @throws {EtcdError} 209. */
  parse(latin1: string): Body;
}

/** The query of a route that has no parameters. */
export const NO_PARAMETERS: z.ZodType<object> = z.strictObject({});

/** A query parameter that is `true` or `false`. Default: false. */
export const flag: z.ZodType<boolean, string | undefined> = z
  .enum(["true", "false"], "expected true or false, once")
  .transform((text) => text === "true")
  .pipe(z.boolean())
  .default(false);

/** A query parameter that is `true` or `false`. Default: true. */
export const enabledFlag: z.ZodType<boolean> = z.preprocess((text) => text ?? "true", flag);

/** The `stale` parameter. A request that sets it must not write, because it is served without a quorum. */
export const staleFlag: z.ZodType<boolean> = flag.describe(
  "Read the member's local state, which works without a quorum.",
);

/** The `recursive` parameter. */
export const recursiveFlag: z.ZodType<boolean> = flag.describe("Include all descendants.");

/** The `hidden` parameter. */
export const hiddenFlag: z.ZodType<boolean> = flag.describe(
  "Include the descendants whose names start with an underscore.",
);

/** A query parameter that is a non-negative safe integer. */
export const integer: z.ZodType<number, string> = z
  .string("expected one value")
  .refine(
    (text) => /^\d+$/.test(text) && Number.isSafeInteger(Number(text)),
    "expected a non-negative integer",
  )
  .transform(Number)
  .pipe(z.int().nonnegative());

/** A query parameter that may occur any number of times. */
export function repeated<T>(schema: z.ZodType<T>): z.ZodType<T[]> {
  return z.preprocess((values) => [values].flat(), z.array(schema)).default([]);
}

/** Returns error 209. */
export function invalidField(cause: string): EtcdError {
  return new EtcdError(ErrorCode.InvalidField, cause.slice(0, CAUSE_MAX_UNITS).toWellFormed(), 0);
}

/**
 * Returns a parser for raw queries. Most requests to a route repeat the previous query, so they share its result,
 * which must not be modified.
 */
export function queryParser<T>(schema: z.ZodType<T>): (query: string) => T {
  let last: { readonly query: string; readonly parsed: T } | null = null;
  return (query) => {
    if (last?.query !== query) last = { query, parsed: parseQuery(query, schema) };
    return last.parsed;
  };
}

/** Parses a raw query. The schema sees a string for each parameter, or an array if it is repeated. */
function parseQuery<T>(query: string, schema: z.ZodType<T>): T {
  const bad = findBadEscape(query);
  if (bad >= 0) throw invalidField(describeBadEscape(query, bad));
  const values = new Map<string, string | string[]>();
  for (const pair of query.split("&")) {
    if (pair === "") continue;
    const end = pair.includes("=") ? pair.indexOf("=") : pair.length;
    const name = decodeFormText(pair.slice(0, end));
    const value = decodeFormText(pair.slice(end + 1));
    const earlier = values.get(name);
    if (Array.isArray(earlier)) earlier.push(value);
    else values.set(name, earlier === undefined ? value : [earlier, value]);
  }
  return validate(Object.fromEntries(values), schema, "parameter");
}

/** Declares a JSON body. An empty body counts as `{}`. */
export function jsonBody<T>(schema: z.ZodType<T>, limitBytes: number = SMALL_BODY_BYTES): BodyFormat<T> {
  let compiled: z.ZodType<T> | null = null; // twice as fast, and built on first use to keep startup short
  return { limitBytes, schema, parse: (latin1) => parseBody(latin1, (compiled ??= z.compile(schema))) };
}

function parseBody<T>(latin1: string, schema: z.ZodType<T>): T {
  const bytes = NON_ASCII.test(latin1) ? Buffer.from(latin1, "latin1") : null;
  if (bytes !== null && !isUtf8(bytes)) throw invalidField("the body is not valid UTF-8");
  let value: unknown;
  try {
    value = latin1 === "" ? {} : JSON.parse(bytes?.toString("utf8") ?? latin1);
  } catch {
    throw invalidField("the body is not valid JSON");
  }
  return validate(value, schema, "field");
}

function validate<T>(value: unknown, schema: z.ZodType<T>, noun: "parameter" | "field"): T {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const { issues } = result.error;
  // A misspelled name also makes a required field look missing, so report the unknown name first.
  const unknown = issues.find((issue) => issue.code === "unrecognized_keys");
  if (unknown !== undefined)
    throw invalidField(`unknown ${noun} ${z.core.toDotPath([...unknown.path, unknown.keys[0] ?? ""])}`);
  throw invalidField(`${z.core.toDotPath(issues[0]?.path ?? []) || "body"}: ${issues[0]?.message}`);
}
