// GET /version: the server and cluster versions, on both the client and the peer port.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { Server } from "../../api/server-api.ts";
import { clusterVersionOf } from "../../cluster/versions.ts";
import { V3_VERSION } from "../../config/config.ts";
import { JSON_TYPE, methodNotAllowed } from "../encoding/responses.ts";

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

/** Serves `/version` to clients. Some of them, such as Patroni, use the v3 API only if it reports etcd 3. */
export function clientVersionHandler(
  server: Pick<Server, "version" | "clusterVersion" | "featureLevel">,
): HttpHandler {
  const v2 = versionHandler(server);
  const v3 = versionHandler({ version: V3_VERSION, clusterVersion: clusterVersionOf(V3_VERSION) });
  return (request) => ((server.featureLevel ?? 0) >= 2 ? v3 : v2)(request);
}
