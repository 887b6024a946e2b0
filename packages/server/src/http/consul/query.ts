// Parses the query parameters of Consul's GET /v1/kv/KEY.

import { parseGoDurationMs } from "@kv/shared/duration";
import { z } from "zod";
import { integer } from "../routing/params.ts";

/** As in Consul. */
const WAIT_MS = { default: 300_000, max: 600_000 };

const text = z.string("expected one value");

/** Consul tests only whether a flag is present, so `recurse=false` sets it too. */
const present = text
  .optional()
  .transform((value) => value !== undefined)
  .pipe(z.boolean());

/** A Go duration, in milliseconds. */
const wait = text
  .max(64, { abort: true })
  .refine(
    (value) => /^0?$/.test(value) || parseGoDurationMs(value) !== null,
    "expected a duration such as 30s",
  )
  .transform((value) => Math.min(Math.ceil(parseGoDurationMs(value) ?? 0) || WAIT_MS.default, WAIT_MS.max))
  .pipe(z.number());

/** The parameters of a read. */
export interface ConsulQuery {
  readonly recurse: boolean;
  readonly keys: boolean;
  readonly raw: boolean;
  readonly stale: boolean;
  readonly consistent: boolean;
  readonly separator: string;
  /** 0 if the query does not block. */
  readonly index: number;
  /** In milliseconds. */
  readonly wait: number;
}

/** The schema of the query. */
export const consulQuery: z.ZodType<ConsulQuery> & { readonly shape: z.ZodRawShape } = z.strictObject({
  recurse: present,
  keys: present,
  raw: present,
  stale: present,
  consistent: present,
  separator: text.default(""),
  index: z.preprocess((value) => value || "0", integer),
  wait: wait.default(WAIT_MS.default),
  token: text.optional(), // read during authentication
  // Clients send these without being asked to. Neither changes the data.
  dc: z.enum(["", "dc1"], "the only datacenter is dc1").optional(),
  pretty: present,
});
