// The Usage page, for root: what `kvctl top`, `kvctl du` and `kvctl quota list` print.

import { formatSize } from "@kv/shared/size";
import { encodeKey, nameOf, parentOf } from "../keys/path.ts";
import { count, number } from "../parts/format.ts";
import { usePoll } from "../parts/poll.ts";
import { Problem } from "../parts/problem.tsx";
import { Table } from "../parts/table.tsx";
import { linkTo, route } from "../route.ts";
import { visible, visibleKey } from "../parts/whitespace.ts";

/** The share of a limit at which the server also logs a warning. */
const WARNING_RATIO = 0.8;
const CLIENT_COLUMNS = [
  ["requests", "Requests/s"],
  ["writes", "Writes/s"],
  ["errors", "Errors/s"],
  ["connections", "Connections"],
  ["watches", "Watches"],
  ["leases", "Leases"],
  ["receivedBytes", "In/s"],
  ["sentBytes", "Out/s"],
] as const;

interface Client extends Readonly<Record<(typeof CLIENT_COLUMNS)[number][0], number>> {
  readonly kind: "user" | "guest" | "other";
  readonly name: string;
}

interface Subtree {
  readonly key: string;
  readonly dir?: boolean;
  readonly keys: number;
  readonly bytes: number;
}

interface DirectoryUsage extends Subtree {
  readonly budgetBytes: number;
  readonly childCount: number;
  readonly children: readonly Subtree[];
}

interface Quota {
  readonly kind: "bytes" | "leases";
  readonly name: string;
  readonly limit: number;
  readonly used: number;
}

export function UsagePage() {
  return (
    <main class="page usage">
      <header class="title-bar">
        <h1>Usage</h1>
      </header>
      <Storage directory={route.value.key} />
      <Quotas />
      <Clients />
    </main>
  );
}

function Storage({ directory }: { readonly directory: string }) {
  const { data, error } = usePoll<DirectoryUsage>(`/kv/usage${encodeKey(directory)}?stale=true`);
  const omittedCount = data === null ? 0 : data.childCount - data.children.length;
  return (
    <section>
      <h2>
        <span>Storage in {visibleKey(directory || "/")}</span>
        {directory !== "" && <a href={linkTo("usage", parentOf(directory))}>Up</a>}
      </h2>
      <Problem text={error && `Failed to measure this directory: ${error.message}`} />
      {data !== null && (
        <p class="note budget">
          {count(data.keys, "key")}, {formatSize(data.bytes)} of the {formatSize(data.budgetBytes)} memory
          budget
          <Meter label="Memory budget" used={data.bytes} total={data.budgetBytes} isLimit />
        </p>
      )}
      {data !== null && data.childCount > 0 && (
        <Table label="Storage" columns={["Name"]} numbers={["Keys", "Size", "Share"]}>
          {data.children.map(({ key, dir, keys, bytes }) => (
            <tr key={key}>
              <td>
                <a href={linkTo(dir === true ? "usage" : "keys", key)}>
                  {visible(nameOf(key))}
                  {dir === true && "/"}
                </a>
              </td>
              <td class="figure">{number(keys)}</td>
              <td class="figure">{formatSize(bytes)}</td>
              <td class="figure">
                <Meter label={`Share of ${key}`} used={bytes} total={data.bytes} />
              </td>
            </tr>
          ))}
        </Table>
      )}
      {omittedCount > 0 && <p class="note">and {count(omittedCount, "smaller entry", "smaller entries")}</p>}
    </section>
  );
}

function Quotas() {
  const { data, error } = usePoll<{ quotas: Quota[] }>("/kv/quotas?stale=true");
  return (
    <section>
      <h2>Quotas</h2>
      <Problem text={error && `Failed to read the quotas: ${error.message}`} />
      {data?.quotas.length === 0 && (
        <p class="note">
          There are no quotas. Set one with <code>kvctl quota set DIR SIZE</code>.
        </p>
      )}
      {data !== null && data.quotas.length > 0 && (
        <Table label="Quotas" columns={["Applies to"]} numbers={["Used", "Limit", "Share"]}>
          {data.quotas
            .toSorted((a, b) => usedRatio(b.used, b.limit) - usedRatio(a.used, a.limit))
            .map(({ kind, name, used, limit }) => (
              <tr key={`${kind} ${name}`}>
                <td>
                  {kind === "bytes" ? (
                    <a href={linkTo("usage", name)}>{visibleKey(name)}</a>
                  ) : (
                    ["Leases of ", visible(name)]
                  )}
                </td>
                <td class="figure">{kind === "bytes" ? formatSize(used) : number(used)}</td>
                <td class="figure">{kind === "bytes" ? formatSize(limit) : number(limit)}</td>
                <td class="figure">
                  <Meter label={`Quota of ${name}`} used={used} total={limit} isLimit />
                </td>
              </tr>
            ))}
        </Table>
      )}
    </section>
  );
}

function Clients() {
  const { data, error } = usePoll<{ clients: Client[]; missing: string[] }>("/kv/top");
  return (
    <section>
      <h2>Clients</h2>
      <Problem text={error && `Failed to read the clients: ${error.message}`} />
      {data !== null && data.missing.length > 0 && (
        <p class="warning">These members did not report their clients: {data.missing.join(", ")}.</p>
      )}
      {data !== null && (
        <Table label="Clients" columns={["Client"]} numbers={CLIENT_COLUMNS.map(([, title]) => title)}>
          {data.clients.map((client) => (
            <tr key={`${client.kind} ${client.name}`}>
              <td>
                {visible(client.name)} <span class="soft">{describeKind(client)}</span>
              </td>
              {CLIENT_COLUMNS.map(([field]) => (
                <td key={field} class="figure">
                  {field.endsWith("Bytes")
                    ? formatSize(Math.round(client[field]))
                    : number(Math.round(client[field] * 10) / 10)}
                </td>
              ))}
            </tr>
          ))}
        </Table>
      )}
    </section>
  );
}

function describeKind({ kind, name }: Client): string {
  if (kind === "other") return "all others";
  return kind === "guest" && name === "" ? "no owner" : kind;
}

/** A limit of 0 is empty if it is unused, and otherwise full. */
function usedRatio(used: number, limit: number): number {
  return limit > 0 ? used / limit : Math.sign(used);
}

function Meter(props: {
  readonly label: string;
  readonly used: number;
  readonly total: number;
  readonly isLimit?: boolean;
}) {
  const { label, used, total, isLimit = false } = props;
  const ratio = usedRatio(used, total);
  return (
    <span class={isLimit && ratio >= WARNING_RATIO ? "meter high" : "meter"}>
      <progress aria-label={label} value={ratio} />
      <span>{Math.round(ratio * 100)}%</span>
    </span>
  );
}
