// Released names that have been renamed. Each stays as an alias so that existing programs keep working.

import { checkServerIdentity } from "./transport/node/tls-identity.ts";

/** @deprecated Use {@link checkServerIdentity}. */
export const checkIdentity: typeof checkServerIdentity = checkServerIdentity;
