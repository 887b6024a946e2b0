// The header fields of a request, and the rules that make a request malformed (RFC 9113, section 8). Hot path.
//
// A field is validated once, when it is created, so one from the HPACK table costs no further check. `:authority` is
// not checked against URL syntax, because etcd's Go client 3.5.0 sends its endpoint list there.

import { HEAD_SIZE_MAX_BYTES } from "../../limits.ts";

/** Bits, so that a list can note the kinds that it contains. */
const Kind = { Method: 1, Scheme: 2, Path: 4, Authority: 8, Regular: 16, Invalid: 32 } as const;
const REQUIRED_KINDS = Kind.Method | Kind.Scheme | Kind.Path;

/** The fields of HTTP/1.1 that describe a connection. They make a request or a response malformed. */
export const CONNECTION_FIELDS: ReadonlySet<string> = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
]);

const KINDS: ReadonlyMap<string, number> = new Map([
  [":method", Kind.Method],
  [":scheme", Kind.Scheme],
  [":path", Kind.Path],
  [":authority", Kind.Authority],
  ...[...CONNECTION_FIELDS].map((name) => [name, Kind.Invalid] as const),
]);

const NAME = /^[!#$%&'*+.^_`|~0-9a-z-]+$/;
/** The same characters as in HTTP/1.1, to which kvd's proxy translates a request. */
const INVALID_IN_VALUE = /[^\t -~\x80-\xff]/;

/** What HPACK adds to the size of each field. */
const FIELD_OVERHEAD_BYTES = 32;

/** Names and values have one character per byte. */
export class HeaderField {
  readonly name: string;
  readonly value: string;
  readonly sizeBytes: number;
  readonly kind: number;

  constructor(name: string, value: string) {
    this.name = name;
    this.value = value;
    this.sizeBytes = name.length + value.length + FIELD_OVERHEAD_BYTES;
    this.kind = isValidValue(name, value)
      ? (KINDS.get(name) ?? (NAME.test(name) ? Kind.Regular : Kind.Invalid))
      : Kind.Invalid;
  }
}

/** The fields of one header block. */
export class HeaderList {
  /** It lacks the fields beyond `HEAD_SIZE_MAX_BYTES`, so a small block cannot expand to much memory. */
  readonly fields: HeaderField[] = [];
  /** The size of all fields, as HPACK counts it. */
  sizeBytes = 0;
  #kinds = 0;

  get isValidRequest(): boolean {
    return (this.#kinds & (REQUIRED_KINDS | Kind.Invalid)) === REQUIRED_KINDS;
  }

  get isValidTrailers(): boolean {
    return (this.#kinds & ~Kind.Regular) === 0;
  }

  add(field: HeaderField): void {
    const { kind } = field;
    // A pseudo-header occurs once, and before all regular fields.
    const isMisplaced = kind < Kind.Regular && (this.#kinds & (kind | Kind.Regular)) !== 0;
    this.#kinds |= isMisplaced ? Kind.Invalid : kind;
    if ((this.sizeBytes += field.sizeBytes) <= HEAD_SIZE_MAX_BYTES) this.fields.push(field);
  }

  /** Returns the first value of a field. */
  get(name: string): string | undefined {
    const { fields } = this;
    for (let at = 0; at < fields.length; at++) {
      const field = fields[at]!;
      if (field.name.length === name.length && field.name === name) return field.value;
    }
    return undefined;
  }
}

function isValidValue(name: string, value: string): boolean {
  if (name === ":method") return NAME.test(value.toLowerCase());
  if (name === ":path") return /^[!-~\x80-\xff]+$/.test(value);
  if (name === "te") return value.toLowerCase() === "trailers";
  if (name === "content-length") return /^\d{1,15}$/.test(value);
  return value === "" ? !name.startsWith(":") || name === ":authority" : !INVALID_IN_VALUE.test(value);
}
