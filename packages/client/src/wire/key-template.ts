// Builds keys from arbitrary names, and recovers the names. The escapes are stored, so they must never change.

import { ClientError } from "../errors.ts";

/**
 * What a name cannot contain literally: the escape character, the separator, the special characters of permissions,
 * control characters, and what the v2 API cannot return. A leading `.`, `_` or `~` could make it a relative, hidden or
 * escaped v3 name.
 */
const SPECIAL = /^[._~]|[%/*\\\p{Cc}\p{Cs}\ufffd]/gu;
const ESCAPE = /%(?:([0-7][\dA-F])|u([\dA-F]{4}))/g;

/**
 * A template tag that builds a key. Each interpolated name is escaped, so that it stays within one component and no
 * other name gives the same key. {@link keyNames} is the inverse.
 *
 * @example
 * await client.keys.set(key`/tenants/${name}/plan`, "free");
 *
 * @throws {ClientError} E_CONFIG if a name is empty or neither a string nor a number, or if two names share a component
 */
export function key(literals: TemplateStringsArray, ...names: readonly (string | number | bigint)[]): string {
  if (!Array.isArray(literals)) throw new ClientError("E_CONFIG", "key is a template tag, not a function");
  // In `${a}-${b}`, the names "x-y" and "z" would give the same key as "x" and "y-z".
  if (literals.slice(1, -1).some((between) => !between.includes("/")))
    throw new ClientError("E_CONFIG", "a key template needs a slash between two names");
  return String.raw({ raw: literals }, ...names.map(escapeName));
}

/** Splits a key into its components, and reverts the escapes of {@link key} in each. */
export function keyNames(path: string): string[] {
  return path
    .split("/")
    .filter((component) => component !== "")
    .map(unescapeName);
}

function escapeName(name: unknown): string {
  const isValid = typeof name === "string" ? name !== "" : typeof name === "bigint" || Number.isFinite(name);
  if (!isValid)
    throw new ClientError("E_CONFIG", `a name must be a non-empty string or a number, got "${String(name)}"`);
  return String(name).replaceAll(SPECIAL, (character) => {
    const code = character.charCodeAt(0);
    const hex = code.toString(16).toUpperCase();
    return code < 0x80 ? `%${hex.padStart(2, "0")}` : `%u${hex.padStart(4, "0")}`;
  });
}

function unescapeName(component: string): string {
  return component.replaceAll(ESCAPE, (_, short: string | undefined, long: string) =>
    String.fromCharCode(Number.parseInt(short ?? long, 16)),
  );
}
