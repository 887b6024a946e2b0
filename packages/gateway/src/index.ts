export { Gateway, type GatewayOptions } from "./gateway.ts";
export { GatewayError, type GatewayErrorCode } from "./errors.ts";
export type { EtcdUser } from "./etcd/client.ts";
export type { EtcdHosts, EtcdTls } from "./etcd/connection.ts";
export type { Api, Gate } from "./cutover.ts";
