// Provides the server that the README example connects to.
import { startTestServer } from "@kv/client/testing";

await using server = await startTestServer();
const url = server.url;

// @kv/client 1
