// Messages between the stream worker and the tabs.

/** A node in a watch event. */
export interface EventNode {
  /** Absent for the root. */
  readonly key?: string;
  readonly dir?: boolean;
  readonly value?: string;
  /** Replaces `value` if it is not valid UTF-8. */
  readonly valueBase64?: string;
  readonly lease?: string;
  /** An expired key is listed until a leader deletes it, first without `ttl` and then with a negative one. */
  readonly expiration?: string;
  readonly ttl?: number;
  readonly modifiedIndex: number;
  readonly createdIndex: number;
}

/** A watch event. */
export interface KeyEvent {
  readonly action: string;
  readonly node: EventNode;
  readonly prevNode?: EventNode;
}

/** `live` is receiving events, `broken` cannot reach the server, and `refused` has no read permission. */
export type StreamState = "connecting" | "live" | "broken" | "no-leader" | "refused";

/** From the worker to a page. */
export type FromStream =
  | { readonly type: "login"; readonly authorization: string | null }
  /** `live` is repeated whenever the server reports progress. */
  | { readonly type: "state"; readonly state: StreamState }
  /** Every change after `index` follows. Data read earlier must be reloaded. */
  | { readonly type: "start"; readonly index: number; readonly directories: readonly string[] }
  | { readonly type: "events"; readonly events: readonly KeyEvent[] };

/** From a page to the worker. */
export type ToStream =
  | { readonly type: "join" }
  /** The user's permissions have changed. */
  | { readonly type: "restart" }
  /** The credentials from before a reload. They are ignored if any tab has logged in or out. */
  | { readonly type: "restore"; readonly authorization: string }
  | { readonly type: "leave" }
  | { readonly type: "login"; readonly authorization: string | null };

/** A tab that receives stream messages. */
export interface Listener {
  post(message: FromStream): void;
}
