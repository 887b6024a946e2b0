// GET /v2/machines: lists the client URLs of all members, for clients that predate /v2/members.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { Server } from "../../api/server-api.ts";
import { compareBytewise } from "../../cluster/urls.ts";
import { methodNotAllowed, TEXT_TYPE } from "../encoding/responses.ts";

/** Serves `/v2/machines`. */
export function machinesHandler(server: Server): HttpHandler {
  return (request) => {
    if (request.method !== "GET" && request.method !== "HEAD") return methodNotAllowed("GET,HEAD");
    const urls = server.members().flatMap((member) => member.clientUrls);
    return { status: 200, headers: [TEXT_TYPE], body: urls.toSorted(compareBytewise).join(", ") };
  };
}
