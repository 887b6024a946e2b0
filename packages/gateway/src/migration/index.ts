/**
 * Building blocks for migrating keys between the v2 API and the v3 keys that gateways serve. Loads no server
 * code.
 *
 * @module @kv/gateway/migration
 */

export {
  V3Keys,
  type SwitchOptions,
  type V3KeysOptions,
  type V3Node,
  type V3Snapshot,
  type WriteOptions,
} from "./v3-keys.ts";
export type { LastMigration } from "../cache/load.ts";
export type { Migration } from "./migration.ts";
export { differenceOf, type Difference, type MigrationNode, type NodeMap } from "./diff.ts";
export { GatewayError, type GatewayErrorCode } from "../errors.ts";
export type { EtcdUser } from "../etcd/client.ts";
export type { EtcdTls } from "../etcd/connection.ts";
export { prefixOfControlKey } from "../checks/prefix-overlap.ts";
