// GET /version: the server and cluster versions, on both the client and the peer port.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { Server } from "../../api/server-api.ts";
import { clusterVersionOf } from "../../cluster/versions.ts";
import { V3_VERSION } from "../../config/config.ts";
import { JSON_TYPE, methodNotAllowed } from "../encoding/responses.ts";

type Versions = Pick<Server, "version" | "clusterVersion">;

const V3_VERSIONS: Versions = { version: V3_VERSION, clusterVersion: clusterVersionOf(V3_VERSION) };

/** Serves `/version`. */
export function versionHandler(server: Versions): HttpHandler {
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

/** Returns the versions that clients see. Some of them, such as Patroni, use the v3 API only if it reports etcd 3. */
export function clientVersionsOf(server: Versions & Pick<Server, "hasV3Api">): Versions {
  return server.hasV3Api ? V3_VERSIONS : server;
}

/** Serves `/version` to clients. */
export function clientVersionHandler(server: Versions & Pick<Server, "hasV3Api">): HttpHandler {
  return (request) => versionHandler(clientVersionsOf(server))(request);
}
