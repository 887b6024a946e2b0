// The Trusted Types policy (`trusted-types kv`), which allows only the worker's script URL.

import { urlOf } from "./session/transport.ts";

interface TrustedTypes {
  createPolicy(
    name: string,
    rules: { readonly createScriptURL: (url: string) => string },
  ): { createScriptURL(url: string): string };
}

declare global {
  var trustedTypes: TrustedTypes | undefined;
}

/** Returns the worker's URL as a trusted script URL. */
export function workerUrl(): string {
  const url = urlOf("/ui/worker.js");
  const policy = globalThis.trustedTypes?.createPolicy("kv", { createScriptURL: () => url });
  return policy?.createScriptURL(url) ?? url;
}
