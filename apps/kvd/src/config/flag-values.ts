// Schemas that convert flag text to typed values. An issue's message is the text that etcd prints after the
// last colon.

import { isIP } from "node:net";
import { UrlError } from "@kv/server";
import { parseUrls } from "@kv/server/internal/member";
import { z } from "zod";

export const text = z.string();

/** The literals that Go's `strconv.ParseBool` accepts. */
export const boolean = z
  .enum(["1", "t", "T", "true", "TRUE", "True", "0", "f", "F", "false", "FALSE", "False"], {
    error: "parse error",
  })
  .transform((literal) => /^[1tT]/.test(literal));

/** The size of a development cluster, or 0 for none. The flag alone means one member. */
export const memberCount = z
  .string()
  .regex(/^(?:true|false|[1-7])$/, { error: "expected 1 to 7 members" })
  .transform((literal) => (literal === "true" ? 1 : literal === "false" ? 0 : Number(literal)));

const UINT64_MAX = 2n ** 64n - 1n;
// Go integer syntax: 0x, 0o and 0b prefixes, a leading 0 for octal, and single underscores between digits.
const UNSIGNED =
  /^(?:0[xX](?:_?[0-9a-fA-F])+|0[bB](?:_?[01])+|0[oO](?:_?[0-7])+|0(?:_?[0-7])*|[1-9](?:_?[0-9])*)$/;

/**
 * An unsigned 64-bit integer. Values above 2^53 are rounded; as counts or durations they mean "never" anyway.
 */
export const unsigned = z.string().transform((literal, context) => {
  const value = UNSIGNED.test(literal)
    ? BigInt(literal.replaceAll("_", "").replace(/^0(?=[0-7])/, "0o"))
    : null;
  if (value !== null && value <= UINT64_MAX) return Number(value);
  context.addIssue(value === null ? "parse error" : "value out of range");
  return z.NEVER;
});

/** A non-zero number of milliseconds, used as a divisor. etcd 2.3.8 panics on 0. */
export const positive = unsigned.refine((value) => value > 0, { error: "must be at least 1" });

const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 };

/** A number of seconds, or a duration with units such as `1h30m` or `7d`. The result is in milliseconds. */
export const duration = z
  .string()
  .regex(/^(?:\d+(?:\.\d+)?|(?:\d+(?:\.\d+)?(?:ms|[smhd]))+)$/, {
    error: "expected a duration such as 24h, 30m or 0",
  })
  .transform((literal) =>
    [...literal.matchAll(/([\d.]+)([a-z]+)?/g)].reduce(
      (sumMs, [, amount, unit = "s"]) => sumMs + Number(amount) * (UNIT_MS[unit] ?? Number.NaN),
      0,
    ),
  );

/** A signed integer. Only its syntax is checked. */
export const integer = z
  .string()
  .regex(/^[+-]?\d+$/, { error: "parse error" })
  .transform(Number);

export function word<const Words extends readonly string[]>(args: Words) {
  return z.enum(args, { error: `invalid value (allowed: ${args.join(", ")})` });
}

/** A comma-separated list of URLs. The result is sorted. */
export const urlList = z.string().transform((list, context): readonly string[] => {
  try {
    return parseUrls(list.split(","));
  } catch (error) {
    if (!(error instanceof UrlError)) throw error;
    context.addIssue(error.message);
    return z.NEVER;
  }
});

export const optionalUrlList = z.union([z.literal("").transform((): readonly string[] => []), urlList]);

/** A comma-separated list of CORS origins, each `*` or a URL. May be empty. */
export const origins = z.string().transform((list, context): readonly string[] => {
  // Browsers display a trailing slash but do not send it in the Origin header.
  const found = list === "" ? [] : list.split(",").map((origin) => origin.replace(/\/$/, ""));
  const bad = found.find((origin) => origin !== "*" && /[\s\p{Cc}]|^:|%(?![0-9A-Fa-f]{2})/u.test(origin));
  if (bad === undefined) return found;
  context.addIssue(`Invalid CORS origin: ${bad}`);
  return z.NEVER;
});

/** A comma-separated list of host names. A URL or `host:port` is reduced to its host. */
export const hostNames = z.string().transform((list, context): readonly string[] => {
  const names = list
    .split(",")
    .map((name) => hostNameIn(name.trim()))
    .filter((name) => name !== "");
  if (names.length > 0 || list === "") return names;
  // An empty result would accept every host, which is the opposite of what the operator intended.
  context.addIssue(`no host name in ${JSON.stringify(list)}`);
  return z.NEVER;
});

function hostNameIn(name: string): string {
  return isIP(name) === 0 ? name.replace(/^https?:\/\//i, "").replace(/\.?(?::\d*)?\/?$/, "") : name;
}

/** A comma-separated list of certificate names. An empty result would allow every name, so it is an error. */
export const nameList = z
  .string()
  .transform((list): readonly string[] => list.split(",").flatMap((name) => name.trim() || []))
  .refine((names) => names.length > 0, { error: "expected at least one name" });

/** A comma-separated list of key prefixes. A prefix that no clean key can start with is rejected. */
export const keyPrefixes = z
  .string()
  .transform((list): readonly string[] => (list === "" ? [] : list.split(",")))
  .refine(
    (prefixes) => prefixes.every((prefix) => prefix.startsWith("/") && !/\/\.{0,2}\/|\*$/.test(prefix)),
    {
      error: "expected key prefixes such as /app/, without wildcards",
    },
  );

/** `IP:port`, the address format of etcd 0.4. The default is "", but an explicit empty value is rejected. */
export const ipAddress = z.string().transform((address, context) => {
  const match = /^(?:\[([^\]]*)\]|([^:]*)):(.*)$/.exec(address);
  if (match === null || isIP(match[1] ?? match[2] ?? "") === 0) {
    context.addIssue("bad IP in address specification");
    return z.NEVER;
  }
  if (/^\d+$/.test(match[3] ?? "")) return address;
  context.addIssue("bad port in address specification");
  return z.NEVER;
});

/** Whether the schema parses a comma-separated list. */
export function isListSchema(schema: unknown): boolean {
  return [urlList, optionalUrlList, origins, hostNames, keyPrefixes].some((one) => one === schema);
}

/** Whether the schema parses a whole number. */
export function isNumberSchema(schema: unknown): boolean {
  return [unsigned, positive, integer].some((one) => one === schema);
}
