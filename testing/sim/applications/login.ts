// An application's password and the secret store that serves it. The other workloads need a cluster without
// authentication, so the simulated client port checks the password in the member's place.

import type { HttpResponse } from "@kv/rafthttp";
import type { World } from "../environment/world.ts";
import type { TransportRequest } from "./library.ts";

/** The routes that need credentials. */
export const PROTECTED: RegExp = /^\/(?:v2\/keys|kv\/(?!features))/;

const LOGIN_FAILED: HttpResponse = {
  status: 401,
  headers: [
    ["X-Etcd-Index", "0"],
    ["X-Kv-Login", "failed"],
  ],
  body: JSON.stringify({ errorCode: 110, message: "The request requires user authentication", index: 0 }),
};

/** One application's credentials, as the members and the secret store know them. */
export class Login {
  /** Whether the client has seen a member accept its password. Until then, a rejection is rightly permanent. */
  hasWorked = false;
  readonly #world: World;
  #version = 0;
  #failingUntilMs = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Implements `refreshCredentials`. */
  readonly lookUp = (): Promise<{ username: string; password: string }> => {
    const world = this.#world;
    if (world.nowMs >= this.#failingUntilMs) return Promise.resolve(credentialsOf(this.#version));
    world.count("passwordLookupFailed");
    const failure = Math.floor(world.nowMs) % 3;
    if (failure === 0) throw new Error("the secret store is unavailable");
    return failure === 1 ? new Promise(() => {}) : Promise.resolve(credentialsOf(this.#version - 1));
  };

  get credentials(): { username: string; password: string } {
    return credentialsOf(this.#version);
  }

  change(outageMs: number): void {
    if (!this.hasWorked) return;
    this.#version++;
    this.#failingUntilMs = this.#world.nowMs + outageMs;
  }

  /** Returns the response to an outdated password, or null. */
  check({ path, headers }: TransportRequest): HttpResponse | null {
    const { username, password } = this.credentials;
    const isValid = headers["authorization"] === `Basic ${btoa(`${username}:${password}`)}`;
    return isValid || !PROTECTED.test(path) ? null : LOGIN_FAILED;
  }
}

function credentialsOf(version: number): { username: string; password: string } {
  return { username: "app", password: `${version}` };
}
