// Calls a simulated member from outside its process.

import type { Incarnation } from "./machine.ts";

/** Runs `request` in a member's process. Resolves with null if that process exits first. */
export function call<T>(
  { process, server }: Incarnation,
  request: (server: Incarnation["server"]) => Promise<T>,
): Promise<T | null> {
  return new Promise((resolve, reject) => {
    process.onExit(() => resolve(null));
    process.run(() => void request(server).then(resolve, reject));
  });
}
