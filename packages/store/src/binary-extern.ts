// Builds the `NodeExtern` of a binary value. To callers it is a plain object with the value's text, but the store and the
// v3 API read the value without converting it. Hot path.

import { BinaryValue, RawValue, textOf, type StoredValue } from "./binary-value.ts";
import type { NodeExtern } from "./node-extern.ts";
import type { NodeView } from "./node.ts";

/** The fields of a `NodeExtern`, with the value in either form. */
export type ExternFields = Omit<NodeExtern, "value"> & { readonly value: StoredValue | null };

/** A node in any of its representations. */
type ValueHolder = Pick<NodeView, "stored"> & Pick<NodeExtern, "value">;

/** A constructor that returns its argument, so that a subclass adds its private fields to a plain object. */
// oxlint-disable-next-line typescript/no-extraneous-class -- only its constructor is needed
class Extended {
  constructor(target: object) {
    return target;
  }
}

/** Gives a plain object a binary value, and an own property `value` that converts it to text when it is read. */
class WithBinary extends Extended {
  static readonly #VALUE = {
    get(this: WithBinary): string {
      return this.#binary.toString();
    },
    enumerable: true,
    configurable: true,
  };
  readonly #binary: BinaryValue;

  constructor(target: object, binary: BinaryValue) {
    super(target);
    this.#binary = binary;
    Object.defineProperty(target, "value", WithBinary.#VALUE);
  }

  static valueIn(node: { readonly value: string | null }): StoredValue | null {
    return #binary in node ? node.#binary : node.value;
  }
}

/** Returns a node's value without converting it, or null if there is no node. */
export function storedValueOf(node: ValueHolder | null): StoredValue | null {
  return node === null ? null : (node.stored ?? WithBinary.valueIn(node));
}

/** Returns the length of a node's text without converting it, or 0 if there is none. */
export function valueLengthOf(node: ValueHolder | null): number {
  return storedValueOf(node)?.length ?? 0;
}

/** Returns a node's text, or its raw value, whose text a reader must not keep while it waits. */
export function textOrRawOf(node: ValueHolder): string | RawValue | null {
  const value = storedValueOf(node);
  return value === null || value instanceof RawValue ? value : textOf(value);
}

/** Like `{ ...node, ...changes }`, which would convert a binary value to text and keep it. */
export function copyExtern(node: NodeExtern, changes: Partial<ExternFields>): NodeExtern {
  const value = storedValueOf(node);
  if (!(value instanceof BinaryValue)) return asExtern({ ...node, ...changes });
  const { key, dir, expiration, ttl, nodes, modifiedIndex, createdIndex, lease } = node;
  const { createRevision = 0, modRevision = 0, version } = node;
  const fields = { key, value, dir, expiration, ttl, nodes, modifiedIndex, createdIndex, lease };
  return asExtern({
    ...fields,
    ...(version !== undefined && { createRevision, modRevision, version }),
    ...changes,
  });
}

/** Adds the property `value` to a plain object. */
export function withBinaryValue<T extends object>(
  target: T,
  value: BinaryValue,
): T & { readonly value: string } {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the constructor returns `target`
  return new WithBinary(target, value) as unknown as T & { readonly value: string };
}

/** Returns the node with these fields. If the value is text, that is `fields` itself. */
export function asExtern(fields: ExternFields): NodeExtern {
  const { value } = fields;
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- only the type of the value differs
  if (value === null || typeof value === "string") return fields as NodeExtern;
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the following lines add the other fields
  const node = withBinaryValue({ key: fields.key }, value) as Mutable<NodeExtern>;
  node.dir = fields.dir;
  node.expiration = fields.expiration;
  node.ttl = fields.ttl;
  node.nodes = fields.nodes;
  node.modifiedIndex = fields.modifiedIndex;
  node.createdIndex = fields.createdIndex;
  if (fields.version !== undefined) {
    node.createRevision = fields.createRevision ?? 0;
    node.modRevision = fields.modRevision ?? 0;
    node.version = fields.version;
  }
  if (fields.lease !== undefined) node.lease = fields.lease;
  return node;
}

/** Removes `readonly` from all fields. */
export type Mutable<T> = { -readonly [K in keyof T]: T[K] };
