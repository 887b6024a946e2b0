// Builds the headers of successful key responses. The engine reuses the serialized form of a list or a header that it
// has just seen, so both keep their identity until their content changes.

import type { HttpHeaders } from "@kv/rafthttp/http";
import type { Server } from "../../../api/server-api.ts";
import { clusterIdHeader, JSON_TYPE, withRecoveryEpoch } from "../../encoding/responses.ts";

/** Returns a function from the store index of a response to its headers. */
export function successHeaders(server: Server): (etcdIndex: number) => HttpHeaders {
  const clusterId = clusterIdHeader(server.clusterId);
  const etcd = new NumberHeader("X-Etcd-Index");
  const raft = new NumberHeader("X-Raft-Index");
  const term = new NumberHeader("X-Raft-Term");
  let headers: HttpHeaders = [];
  return (etcdIndex) => {
    const { raftIndex, raftTerm } = server;
    if (etcdIndex === etcd.value && raftIndex === raft.value && raftTerm === term.value) return headers;
    headers = withRecoveryEpoch(
      [JSON_TYPE, clusterId, etcd.of(etcdIndex), raft.of(raftIndex), term.of(raftTerm)],
      server.recoveryEpoch,
    );
    return headers;
  };
}

class NumberHeader {
  value = -1;
  #header: HttpHeaders[number];

  constructor(name: string) {
    this.#header = [name, ""];
  }

  of(value: number): HttpHeaders[number] {
    if (value !== this.value) this.#header = [this.#header[0], String(value)];
    this.value = value;
    return this.#header;
  }
}
