// GET /version: the server and cluster versions, on both the client and the peer port.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { Server } from "../api/server-api.ts";
import { JSON_TYPE, methodNotAllowed } from "./responses.ts";

/** Serves `/version`. */
export function versionHandler(server: Pick<Server, "version" | "clusterVersion">): HttpHandler {
  return (request) => {
    if (request.method !== "GET") return methodNotAllowed("GET");
    const cluster = server.clusterVersion ?? "not_decided";
    return {
      status: 200,
      headers: [JSON_TYPE],
      body: `{"etcdserver":"${server.version}","etcdcluster":"${cluster}"}`,
    };
  };
}
