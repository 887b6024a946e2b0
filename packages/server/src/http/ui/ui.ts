// HTTP handler for /ui: the web console and its API.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { internalError, notFound } from "../responses.ts";
import { ConsoleApi, type ConsoleApiDeps } from "./api.ts";
import { BUILD_HEADER, fileResponse, type Console, type ConsoleFiles } from "./console.ts";
import type { Server } from "../../api/server-api.ts";

const API = "api/";

/** Serves `/ui/` and all paths under it. Loads the files on the first request. */
export function uiHandler(
  server: Server,
  console: Console,
  deps: Omit<ConsoleApiDeps, "isReadOnly">,
): HttpHandler {
  const api = new ConsoleApi(server, { ...deps, isReadOnly: console.isReadOnly });
  let loading: Promise<ConsoleFiles> | null = null;
  const serve = async (request: HttpRequest): Promise<HttpResponse> => {
    const name = request.path.slice("/ui/".length);
    let files: ConsoleFiles;
    try {
      loading ??= console.load();
      files = await loading;
    } catch (error) {
      loading = null;
      deps.logger.error("cannot read console files", {
        code: "console-files-unreadable",
        error: String(error),
      });
      return internalError();
    }
    return name.startsWith(API)
      ? api.handle(request, name.slice(API.length), [[BUILD_HEADER, files.build]])
      : fileResponse(files, request, name);
  };
  return (request) => (request.path === "/ui" ? TO_START_PAGE : serve(request));
}

/** A relative redirect, because a reverse proxy may use another host name or path prefix. */
const TO_START_PAGE: HttpResponse = { status: 301, headers: [["Location", "ui/"]], body: null };

/** Sends a browser from `/` to the console. Other clients get etcd's 404. */
export function redirectBrowser(request: HttpRequest): HttpResponse {
  const isBrowser = request.method === "GET" && request.header("accept")?.includes("text/html") === true;
  return isBrowser ? { ...TO_START_PAGE, status: 302 } : notFound();
}

/**
 * Reports whether a path is served before the member is ready: static files and the cluster status, which is
 * needed most during an outage.
 */
export function isAlwaysServed(path: string): boolean {
  return path.startsWith("/ui") && (path === "/ui/api/cluster" || !path.startsWith("/ui/api/"));
}
