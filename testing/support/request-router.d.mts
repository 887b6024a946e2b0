/// <reference lib="esnext.disposable" />

export interface RoutedRequest {
  readonly method: string;
  readonly url: URL;
  readonly body: string;
}

/** Returns the URL of the server that gets the request, or null for a 404. The request waits for a promise. */
export type Route = (request: RoutedRequest) => string | null | Promise<string | null>;

/** Starts a proxy on 127.0.0.1. If `route` has thrown, disposal throws that error. */
export function startRouter(route: Route): Promise<AsyncDisposable & { readonly url: string }>;
