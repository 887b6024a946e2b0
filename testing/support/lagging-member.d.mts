/// <reference lib="esnext.disposable" />

export interface LaggingMember<Client> extends AsyncDisposable {
  readonly url: string;
  /** A client of the rest of the cluster. The member never applies its writes. */
  readonly cluster: Client;
  /** The requests that the member has served from its local state. */
  readonly staleReads: readonly string[];
  /** Makes writes that the member applies too. */
  replicate<Result>(write: (client: Client) => Promise<Result>): Promise<Result>;
}

/** Starts a member whose local reads are stale. With `api: "v2"`, it lacks `/kv/`, as etcd does. */
export function startLaggingMember<Client>(
  startServer: () => Promise<AsyncDisposable & { readonly url: string; readonly client: Client }>,
  options?: { readonly api?: "kv" | "v2" },
): Promise<LaggingMember<Client>>;

/** Returns whether the API allows a member to serve a request from its local state. */
export function isLocalRead(method: string, url: URL): boolean;
