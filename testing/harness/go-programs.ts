// Builds programs that use etcd's Go client, from the sources in Debian's golang-etcd-server-dev.

import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { hasPrerequisite } from "../support/prerequisites.mjs";
import { isInstalled, outputOf } from "./programs.ts";

const GOPATH = "/usr/share/gocode";
const CLIENT = join(GOPATH, "src/go.etcd.io/etcd/clientv3");
const CACHE = join(import.meta.dirname, "../../node_modules/.cache/go");

/** Returns whether Go and etcd's client are installed. */
export function hasGoClient(): boolean {
  return isInstalled("go", ["version"]) && hasPrerequisite(CLIENT, existsSync(CLIENT));
}

/** Builds a program from one source file, and returns its path. */
export async function buildGoProgram(source: string): Promise<string> {
  const program = join(CACHE, basename(source, ".go"));
  // Compiles one package at a time, so as not to starve the clusters of other tests.
  await outputOf("go", ["build", "-p=1", "-o", program, source], {
    GO111MODULE: "off",
    GOPATH,
    GOCACHE: join(CACHE, "build"),
    CGO_ENABLED: "0",
    GOGC: "800", // saves a seventh of the compiler's CPU time
  });
  return program;
}
