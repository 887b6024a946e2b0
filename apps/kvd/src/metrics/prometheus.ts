// Uses prom-client only for rendering. Hot paths count in plain fields, which these metrics read at scrape
// time, because `counter.inc` costs ten times as much (docs/internals/decisions.md).

import type { DurationHistogram } from "@kv/server";
import { Gauge, Registry } from "prom-client";

/** One time series of a metric with labels. */
export interface Series<Value> {
  readonly labels: Readonly<Record<string, string>>;
  readonly value: Value;
}

/** One line of the page. `metricName` defaults to the name of the metric. */
interface Sample {
  readonly metricName?: string;
  readonly labels: Readonly<Record<string, string | number>>;
  readonly value: number;
}

/** A metric's name, or several if etcd 2.3 and etcd 3 name it differently. */
type Names = string | readonly string[];

/** Called on every scrape. Returns the value of a metric without labels, or all series of one with labels. */
type Read<Value> = () => Value | Series<Value>[];

/** A registry of metrics whose values are counted elsewhere. */
export class MirrorRegistry extends Registry {
  counter(names: Names, help: string, read: Read<number>): void {
    this.#add("counter", names, help, () => seriesOf(read()));
  }

  gauge(names: Names, help: string, read: Read<number>): void {
    this.#add("gauge", names, help, () => seriesOf(read()));
  }

  /** All series must have the same buckets. */
  histogram(names: Names, help: string, read: Read<DurationHistogram>): void {
    this.#add("histogram", names, help, (name) => seriesOf(read()).flatMap((one) => samplesOf(name, one)));
  }

  #add(type: string, names: Names, help: string, read: (name: string) => readonly Sample[]): void {
    for (const name of [names].flat()) {
      // The registry renders whatever `get` returns, so a Gauge can stand in for every type.
      const get = async () => ({ name, help, type, aggregator: "sum", values: read(name) });
      this.registerMetric(Object.assign(new Gauge({ name, help, registers: [] }), { get }));
    }
  }
}

function seriesOf<Value>(read: Value | Series<Value>[]): readonly Series<Value>[] {
  return Array.isArray(read) ? read : [{ labels: {}, value: read }];
}

function samplesOf(name: string, { labels, value }: Series<DurationHistogram>): readonly Sample[] {
  let total = 0;
  const buckets = value.counts.map((count, at) => {
    total += count;
    const le = value.bounds[at] ?? "+Inf";
    return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: total };
  });
  return [
    ...buckets,
    { metricName: `${name}_sum`, labels, value: value.sum },
    { metricName: `${name}_count`, labels, value: total },
  ];
}
