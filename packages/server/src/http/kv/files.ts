// The routes for a member's snapshots and WAL segments. They hold every key and password hash, so they require root.

import { Socket } from "node:net";
import type { HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import { z } from "zod";
import type { FileService } from "../../api/files-api.ts";
import { streamHeaders, type RouteCall } from "../routing/route-call.ts";
import { route, type RouteDeps, type Route } from "../routing/route.ts";

const fileQuery = z.strictObject({
  member: z
    .string()
    .max(16)
    .describe("The ID of the member that listed the file. Any other member responds with error 101."),
});

/** Creates the file routes. */
export function fileRoutes(deps: RouteDeps): Route<FileService>[] {
  return [
    route({
      method: "GET",
      path: "/kv/files",
      id: "listFiles",
      summary: "List this member's snapshots and WAL segments; requires root",
      feature: "files",
      access: "root",
      audit: null,
      responses: () => {
        const oldestFirst = z.array(z.object({ name: z.string(), sizeBytes: z.int() }));
        const commit = z.int().describe("A committed raft index that covers every acknowledged write.");
        return {
          200: z.object({ member: z.string(), commit, snapshots: oldestFirst, segments: oldestFirst }),
        };
      },
      async handle(call, _, files) {
        await call.readBarrier();
        return call.json({ member: deps.server.id, ...(await files.list()) });
      },
    }),
    route({
      method: "GET",
      path: "/kv/files/:file",
      id: "getFile",
      summary: "Download a snapshot or WAL segment; requires root",
      feature: "files",
      access: "root",
      audit: "exported",
      query: fileQuery,
      responses: () => ({ 200: ["application/octet-stream", "The file, with at least its listed size."] }),
      handle: (call, { query }, files) => sendFile(call, query.member, files, deps),
    }),
  ];
}

async function sendFile(
  call: RouteCall,
  member: string,
  files: FileService,
  { server, shutdown }: RouteDeps,
): Promise<HttpResponse> {
  if (member !== server.id) {
    const error = call.error(new EtcdError(ErrorCode.CompareFailed, `[${member} != ${server.id}]`, 0));
    call.isAudited = false;
    // A TCP load balancer chooses a member for each connection, so a retry needs a new one.
    return { ...error, headers: [...error.headers, ["Connection", "close"]] };
  }
  const socket = "socket" in call.request ? call.request.socket : null;
  const isFlushed = (): boolean => socket instanceof Socket && socket.writableLength === 0;
  const body = await files.open(call.param, { signal: shutdown, isFlushed });
  if (body === null) throw new EtcdError(ErrorCode.KeyNotFound, "no such file", 0);
  const headers = call.headers(streamHeaders("application/octet-stream"), server.etcdIndex);
  return { status: 200, headers, body };
}
