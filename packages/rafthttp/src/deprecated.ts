// Aliases for released exports that have been renamed.

import type { PeerProtocol } from "./capabilities.ts";
import { fetchLogDigest, type FetchOptions } from "./peer-client.ts";
import { checkServerIdentity } from "./tls-identity.ts";

/** @deprecated Use `FetchOptions`. */
export type AskOptions = FetchOptions;

/** @deprecated Use `PeerProtocol`. */
export type PeerDialect = PeerProtocol;

/** @deprecated Use `fetchLogDigest`. */
export const fetchPast: typeof fetchLogDigest = fetchLogDigest;

/** @deprecated Use `checkServerIdentity`. */
export const checkIdentity: typeof checkServerIdentity = checkServerIdentity;
