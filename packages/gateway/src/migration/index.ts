/**
 * For who moves keys from the v2 API into those that gateways serve, or back. Loads nothing of a server.
 *
 * @module @kv/gateway/moving
 */

export {
  V3Keys,
  type SwitchOptions,
  type V3KeysOptions,
  type V3Node,
  type V3Picture,
  type WriteOptions,
} from "./v3-keys.ts";
export type { LastMove } from "../load.ts";
export type { Move } from "./move.ts";
export { differenceOf, type Difference, type MovedNode, type NodeMap } from "./difference.ts";
export { GatewayError, type GatewayErrorCode } from "../errors.ts";
export type { EtcdUser } from "../etcd/client.ts";
export type { EtcdTls } from "../etcd/connection.ts";
export { prefixOfNote } from "../other-prefix.ts";
