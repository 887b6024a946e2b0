/**
 * The HTTP engines, which serve an `HttpHandler` on a socket.
 *
 * @module @kv/http
 */

export { ConnectionLimit } from "./engine/connection-limit.ts";
export type { Engine, Listener, ListenOptions } from "./engine/engine.ts";
export { listenKv as kvEngine } from "./engine/kv/kv.ts";
export { listenNode as nodeEngine } from "./engine/node/node.ts";
export { warningsOnly, type LogFields, type Logger } from "./runtime/logger.ts";
