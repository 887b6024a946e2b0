/**
 * An in-process server for testing applications that use the client.
 *
 * @module @kv/client/testing
 */

export { startTestServer } from "./test-server.ts";
export type { TestServer } from "./test-server.ts";
