// Describes the messages of etcd's v3 API as tables of fields. The protobuf and the JSON codec both read them.

import { BinaryValue, storedBytes, type StoredValue } from "@kv/store/internal";
import type { Writer } from "./wire.ts";

/**
 * How a field is represented:
 *
 * - `int` is a number. A value beyond 53 bits is clamped.
 * - `uint32` is a number too, but JSON does not quote it. Only responses have it.
 * - `long` is a signed bigint, and `unsigned` an unsigned one.
 * - `lease` is an int64 as 16 hex digits, or null for 0.
 * - `bytes` and `string` are both byte strings, as the store keeps them. The encoders also take a `Buffer` as `bytes`.
 * - `value` is like `bytes`, but may be a `BinaryValue`.
 */
type Scalar = "int" | "uint32" | "long" | "unsigned" | "lease" | "bool" | "bytes" | "string" | "value";

/** The names of an enum's values, which count from 0. The field is a number. */
export type EnumNames = readonly string[];

interface FieldOptions {
  readonly isRepeated?: boolean;
  /** The name in JSON. Default: the property's name in snake case. */
  readonly json?: string;
}

/** A function defers the type of a recursive message. */
type Declaration = readonly [
  number: number,
  type: Scalar | EnumNames | (() => Schema),
  options?: FieldOptions,
];

export type Field = Required<FieldOptions> & { readonly name: string; readonly number: number } & (
    | { readonly type: Scalar }
    | { readonly type: "enum"; readonly names: EnumNames }
    | { readonly type: "message"; readonly schema: () => Schema }
  );

/** A message whose decoded form is `T`. */
export interface Schema<T extends object = object> {
  readonly fields: readonly Field[];
  /** The fields by their numbers. */
  readonly numbered: readonly (Field | undefined)[];
  /** Returns a message whose fields all have their defaults. A nested message is undefined. */
  empty(): T;
  /** The fields that are byte strings or messages. */
  readonly sized: readonly Field[];
  readonly write: Shortcuts<T>["write"];
  readonly weigh: Shortcuts<T>["weigh"];
}

/**
 * Code for a frequent message, in place of the generic code, whose property accesses V8 cannot optimize. shortcuts.test.ts
 * checks that both give the same results.
 */
export interface Shortcuts<T> {
  empty?(this: void): T;
  /** Encodes the fields. */
  write?(this: void, writer: Writer, value: Partial<T>): void;
  /** Returns the weight of the fields for `isLarge`. */
  weigh?(this: void, value: Partial<T>): number;
}

export const REPEATED: FieldOptions = { isRepeated: true };

/** A character has the weight 1. */
const SMALL_WEIGHT = 262_144;
export const FIELD_WEIGHT = 32;

/** Three times the size of an object and of a property. */
const MESSAGE_BYTES = 72;
const FIELD_BYTES = 24;

const DEFAULTS = {
  int: 0,
  uint32: 0,
  enum: 0,
  long: 0n,
  unsigned: 0n,
  lease: null,
  bool: false,
  bytes: "",
  string: "",
  value: "",
  message: undefined,
};

/** Declares a message. Every required property of `T` needs a field. */
export function message<T extends object>(
  declarations: NoInfer<{ readonly [K in keyof T]: Declaration }>,
  shortcuts: NoInfer<Shortcuts<T>> = {},
): Schema<T> {
  const fields = Object.entries<Declaration>(declarations).map(([name, declaration]) =>
    fieldOf(name, declaration),
  );
  const numbered: Field[] = [];
  for (const field of fields) numbered[field.number] = field;
  const defaults = Object.fromEntries(fields.map(({ name, type }) => [name, DEFAULTS[type]]));
  const lists = fields.filter(({ isRepeated }) => isRepeated);
  const empty = (): T => {
    const value: Record<string, unknown> = { ...defaults };
    for (const { name } of lists) value[name] = [];
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the declarations name every property of T
    return value as T;
  };
  const sized = fields.filter((field) => !isVarint(field));
  return {
    fields,
    numbered,
    sized,
    empty: shortcuts.empty ?? empty,
    write: shortcuts.write,
    weigh: shortcuts.weigh,
  };
}

function fieldOf(name: string, [number, type, options]: Declaration): Field {
  const json = options?.json ?? name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  const common = { name, number, json, isRepeated: options?.isRepeated ?? false };
  if (typeof type === "function") return { ...common, type: "message", schema: type };
  return typeof type === "string" ? { ...common, type } : { ...common, type: "enum", names: type };
}

/** Returns the items of a list, or the value of any other field unless it is the default. */
export function itemsOf(value: object, { name }: Field): readonly unknown[] {
  const item = propertiesOf(value)[name];
  if (Array.isArray(item)) return item;
  return item ? [item] : []; // every default is falsy
}

/** Reports whether encoding a message takes more than about a millisecond, or gives more than about `maxWeight` bytes. */
export function isLarge(schema: Schema, value: object, maxWeight: number = SMALL_WEIGHT): boolean {
  return weightLeft(schema, value, Math.min(maxWeight, SMALL_WEIGHT)) < 0;
}

function weightLeft({ fields, weigh }: Schema, value: object, weight: number): number {
  if (weigh !== undefined) return weight - weigh(value);
  let left = weight;
  for (const field of fields) {
    const item = propertiesOf(value)[field.name];
    if (Array.isArray(item))
      for (let at = 0; at < item.length && left >= 0; at++) left = itemWeightLeft(field, item[at], left);
    else if (item) left = itemWeightLeft(field, item, left);
    if (left < 0) break;
  }
  return left;
}

function itemWeightLeft(field: Field, item: unknown, weight: number): number {
  const left = weight - FIELD_WEIGHT - (isStored(item) ? item.length : 0);
  return field.type === "message" && isObject(item) ? weightLeft(field.schema(), item, left) : left;
}

/** Estimates the heap of a decoded request, with the copies and results of its operations. Hot path. */
export function heapBytesOf({ fields, sized }: Schema, value: object): number {
  let sizeBytes = MESSAGE_BYTES + fields.length * FIELD_BYTES;
  for (const field of sized) {
    const item = propertiesOf(value)[field.name];
    if (isStored(item)) sizeBytes += storedBytes(item);
    else if (field.type === "message" && item !== undefined)
      for (const nested of itemsOf(value, field))
        if (isObject(nested)) sizeBytes += heapBytesOf(field.schema(), nested);
  }
  return sizeBytes;
}

/** Allows access to a message by the names of its fields. `Reflect.get` and `Reflect.set` have no inline caches. */
export function propertiesOf(value: object): Record<string, unknown> {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- any property of an object is `unknown`
  return value as Record<string, unknown>;
}

/** Converts an int64 to a lease ID. */
export function leaseIdOf(value: bigint): string | null {
  return value === 0n ? null : BigInt.asUintN(64, value).toString(16).padStart(16, "0");
}

/** Converts a lease ID to a signed int64. */
export function leaseNumberOf(id: string | null): bigint {
  return id === null ? 0n : BigInt.asIntN(64, BigInt(`0x${id}`));
}

export function isVarint({ type }: Field): boolean {
  return type !== "message" && type !== "bytes" && type !== "string" && type !== "value";
}

export function isStored(value: unknown): value is StoredValue {
  return typeof value === "string" || value instanceof BinaryValue;
}

export function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}
