/**
 * `@kv/gateway/internal`: the migration of keys between the v2 API and a gateway's v3 keys, for kvctl. It loads no
 * server code.
 *
 * @internal
 * @module
 */

export { prefixOfControlKey } from "../checks/prefix-overlap.ts";
export { GatewayError } from "../errors.ts";
export { differenceOf, type Difference, type MigrationNode, type NodeMap } from "../migration/diff.ts";
export { V3Keys, type V3Node, type V3Snapshot, type WriteOptions } from "../migration/v3-keys.ts";
