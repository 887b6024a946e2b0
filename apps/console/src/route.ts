// Routing by URL fragment, so links can be shared and the server needs no extra routes.

import { signal } from "@preact/signals";
import { decodeKey, encodeKey, tidyKey } from "./keys/path.ts";

const PAGES = ["keys", "changes", "services", "locks", "leases", "usage", "cluster", "access"] as const;
export type Page = (typeof PAGES)[number];

/** A page, plus the selected key or directory. */
export interface Route {
  readonly page: Page;
  readonly key: string;
}

/** Parses a fragment such as `#/keys/config/web`. Unknown routes lead to the root key. */
export function parseRoute(fragment: string): Route {
  const [, name, rest = ""] = /^#\/([a-z]+)(\/.*)?$/s.exec(fragment) ?? [];
  const page = PAGES.find((one) => one === name);
  return page === undefined ? { page: "keys", key: "" } : { page, key: tidyKey(decodeKey(rest)) };
}

/** Returns the fragment for a route. */
export function linkTo(page: Page, key: string = ""): string {
  return `#/${page}${encodeKey(key)}`;
}

export const route = signal<Route>(parseRoute(globalThis.location?.hash ?? ""));

/** Navigates to a route. */
export function goTo(page: Page, key: string = ""): void {
  globalThis.location.hash = linkTo(page, key);
}

/** Updates `route` when the fragment changes. */
export function watchRoute(): void {
  globalThis.addEventListener("hashchange", () => {
    route.value = parseRoute(globalThis.location.hash);
  });
}
