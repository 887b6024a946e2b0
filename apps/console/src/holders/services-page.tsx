// The Services page: the instances below a directory, and those that have left recently.

import { whenOf } from "../changes/change-line.tsx";
import { useHistory } from "../changes/history.ts";
import { nameOf, parentOf, shellWord } from "../keys/path.ts";
import { useAges, type AgeOf } from "../parts/ages.ts";
import { count, number } from "../parts/format.ts";
import { Problem } from "../parts/problem.tsx";
import { Pager, Table } from "../parts/table.tsx";
import { linkTo, route } from "../route.ts";
import { ListingHeader, Remaining, useListing, type HeldKey } from "./listing.tsx";
import type { ComponentChildren } from "preact";
import { PREVIEW_UNITS } from "../keys/directories.ts";
import { visible, visibleKey, visiblePreview } from "../parts/whitespace.ts";

const PAGE_ROWS = 50;
const DEPARTURES_SHOWN = 20;

/** The response of `/ui/api/instances`. */
interface Instances {
  readonly instances: readonly HeldKey[];
  readonly services: readonly (readonly [directory: string, count: number])[];
  readonly hasMoreServices: boolean;
}

export function ServicesPage() {
  const listing = useListing<Instances>("/ui/api/instances", PAGE_ROWS);
  const { data, start, setStart, atMs } = listing;
  const ageOf = useAges();
  return (
    <main class="page">
      <ListingHeader title="Services" summary={data && count(data.total, "instance")} listing={listing}>
        This directory has no instances. Choose another one, or run{" "}
        <code>kvctl register {shellWord(`${route.value.key}/web/a`)} HOST:PORT -- COMMAND</code>.
      </ListingHeader>
      <div class="with-aside">
        {data !== null && data.total > 0 && (
          <div>
            {data.services.length > 1 && <ServiceCounts data={data} />}
            <Pager start={start} size={PAGE_ROWS} total={data.total} onChange={setStart} />
            <Table
              label="Instances"
              columns={["Service", "Instance", "Address"]}
              numbers={["Age", "Remaining"]}
            >
              {data.instances.map((instance) => (
                <tr key={instance.key}>
                  <td>
                    <a href={linkTo("services", parentOf(instance.key))}>
                      {relative(parentOf(instance.key))}
                    </a>
                  </td>
                  <td>
                    <a href={linkTo("keys", instance.key)}>{visible(nameOf(instance.key))}</a>
                  </td>
                  <td>
                    <code class="side">{visiblePreview(instance.value, PREVIEW_UNITS)}</code>
                  </td>
                  <td class="figure">{ageOf(instance.createdIndex) ?? "–"}</td>
                  <Remaining of={instance} atMs={atMs} />
                </tr>
              ))}
            </Table>
          </div>
        )}
        {!listing.isDenied && <Departures ageOf={ageOf} />}
      </div>
    </main>
  );
}

function ServiceCounts({ data }: { readonly data: Instances }) {
  return (
    <ul class="facts" aria-label="Instances per service">
      {data.services.map(([directory, instanceCount]) => (
        <li key={directory}>
          <a href={linkTo("services", directory)}>
            {relative(directory)} <span class="soft">{number(instanceCount)}</span>
          </a>
        </li>
      ))}
      {data.hasMoreServices && <li>and more</li>}
    </ul>
  );
}

function Departures({ ageOf }: { readonly ageOf: AgeOf }) {
  const { changes, isLoading, problem, gaps } = useHistory(route.value.key, "removals", DEPARTURES_SHOWN);
  return (
    <section class="departures" aria-labelledby="departures">
      <h2 id="departures">Recent departures</h2>
      <Problem text={problem && `Failed to read earlier departures: ${problem}`} />
      {changes.length === 0 && problem === null && (
        <p class="note">{isLoading ? "Loading…" : "The server's history has none."}</p>
      )}
      {gaps.length > 0 && <p class="warning">The server's history has gaps, so departures may be missing.</p>}
      <ul class="changes">
        {changes.map((change) => (
          <li key={change.key} class={`change ${change.kind}`}>
            <p>
              <span class="mark" />
              <a href={linkTo("changes", change.key)}>
                {relative(change.key)}
                {change.isDirectory && "/"}
              </a>
              {change.times > 1 && <span class="times">{number(change.times)}×</span>}
              <span class="what">{change.kind}</span>
              <time>{whenOf(change, ageOf) ?? `index ${change.index}`}</time>
            </p>
            <p class="side">
              <code>{visiblePreview(change.before ?? "", PREVIEW_UNITS)}</code>
            </p>
          </li>
        ))}
      </ul>
    </section>
  );
}

/** Returns a key's path below the page's directory, or the name of that directory itself. */
function relative(key: string): ComponentChildren {
  return visibleKey(key.slice(route.value.key.length + 1) || nameOf(key) || "/");
}
