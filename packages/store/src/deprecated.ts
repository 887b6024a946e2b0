// Released names that have been renamed. Each stays as an alias so that existing programs keep working.

import { chunkEnd } from "./quote-json.ts";

/** @deprecated Use {@link chunkEnd}. */
export const endOfPiece: typeof chunkEnd = chunkEnd;
