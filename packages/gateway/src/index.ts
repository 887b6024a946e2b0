export { Gateway } from "./gateway.ts";
export type { GatewayOptions } from "./options.ts";
export { GatewayError, type GatewayErrorCode } from "./errors.ts";
export type { EtcdUser } from "./etcd/client.ts";
export type { EtcdHosts, EtcdTls } from "./etcd/connection.ts";
export type { Api, Gate } from "./cutover.ts";
