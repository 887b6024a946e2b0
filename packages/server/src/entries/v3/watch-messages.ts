// The messages of etcd's Watch service. Field numbers are those of etcd 3.5's rpc.proto and kv.proto.

import type { KeyRange, KeyValue } from "@kv/store/internal";
import { HEADER, KEY_VALUE, writeHeader, type WithHeader } from "./key-messages.ts";
import { message, REPEATED, type Schema } from "./schema.ts";

export const WatchFilterType = { NOPUT: 0, NODELETE: 1 } as const;

export interface WatchCreateRequest extends KeyRange {
  /** The first revision to send, or 0 for the next one. */
  readonly startRevision: number;
  readonly progressNotify: boolean;
  readonly filters: readonly number[];
  readonly prevKv: boolean;
  /** With 0, the server chooses the ID. */
  readonly watchId: bigint;
  readonly fragment: boolean;
}

/** One field is set. */
export interface WatchRequest {
  readonly createRequest?: WatchCreateRequest | undefined;
  readonly cancelRequest?: { readonly watchId: bigint } | undefined;
  readonly progressRequest?: object | undefined;
}

export interface WatchEvent {
  /** 0 for a put, and 1 for a delete. */
  readonly type: number;
  readonly kv: KeyValue;
  readonly prevKv: KeyValue | undefined;
}

/** A response without its events. */
export interface WatchHead extends WithHeader {
  readonly watchId: bigint;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly compactRevision: number;
  readonly cancelReason: string;
  readonly fragment: boolean;
}

export interface WatchResponse extends WatchHead {
  readonly events: readonly WatchEvent[];
}

const CREATE_REQUEST = message<WatchCreateRequest>({
  key: [1, "bytes"],
  rangeEnd: [2, "bytes"],
  startRevision: [3, "int"],
  progressNotify: [4, "bool"],
  filters: [5, Object.keys(WatchFilterType), REPEATED],
  prevKv: [6, "bool"],
  watchId: [7, "long"],
  fragment: [8, "bool"],
});
const CANCEL_REQUEST = message<{ watchId: bigint }>({ watchId: [1, "long"] });
const PROGRESS_REQUEST = message<object>({});

export const WATCH_REQUEST: Schema<WatchRequest> = message({
  createRequest: [1, () => CREATE_REQUEST],
  cancelRequest: [2, () => CANCEL_REQUEST],
  progressRequest: [3, () => PROGRESS_REQUEST],
});

export const WATCH_EVENT: Schema<WatchEvent> = message({
  type: [1, ["PUT", "DELETE"]],
  kv: [2, () => KEY_VALUE],
  prevKv: [3, () => KEY_VALUE],
});

const HEAD_FIELDS = {
  ...HEADER,
  watchId: [2, "long"],
  created: [3, "bool"],
  canceled: [4, "bool"],
  compactRevision: [5, "int"],
  cancelReason: [6, "string"],
  fragment: [7, "bool"],
} as const;

export const WATCH_HEAD: Schema<WatchHead> = message(HEAD_FIELDS, {
  write(
    writer,
    { header, watchId = 0n, created, canceled, compactRevision = 0, cancelReason = "", fragment },
  ) {
    if (header !== undefined) {
      const start = writer.startMessage(1);
      writeHeader(writer, header);
      writer.endMessage(start);
    }
    writer
      .number(2, watchId)
      .flag(3, created === true)
      .flag(4, canceled === true)
      .number(5, compactRevision);
    if (cancelReason !== "") writer.byteString(6, cancelReason);
    writer.flag(7, fragment === true);
  },
});

export const WATCH_RESPONSE: Schema<WatchResponse> = message({
  ...HEAD_FIELDS,
  events: [11, () => WATCH_EVENT, REPEATED],
});
