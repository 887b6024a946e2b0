// HTTP handler for /ui: the web console and its API.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { internalError, notFound } from "../encoding/responses.ts";
import { tableRouter } from "../routing/router.ts";
import { consoleRoutes, type ConsoleApiDeps } from "./api.ts";
import { BUILD_HEADER, fileResponse, SECURITY_HEADERS, type Console, type ConsoleFiles } from "./console.ts";

const API = "api/";

/** Serves `/ui/` and all paths under it. Loads the files on the first request. */
export function uiHandler(console: Console, deps: ConsoleApiDeps): HttpHandler {
  const api = tableRouter(consoleRoutes(deps, console.isReadOnly), deps);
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
    if (!name.startsWith(API)) return fileResponse(files, request, name);
    const response = await api(request);
    return {
      ...response,
      headers: [
        ...response.headers,
        ["Cache-Control", "no-store"],
        ...SECURITY_HEADERS,
        [BUILD_HEADER, files.build],
      ],
    };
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
