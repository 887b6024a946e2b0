// The part of a client session that @kv/raft's replica and kv's store have in common (Ongaro's thesis §6.3). A client
// numbers its commands, and each command carries the lowest number that the client still waits for.

/** The outcomes that a client may still need. Invariant: no number in `outcomes` is below `firstPending`. */
export interface OutcomeWindow<Outcome> {
  /** Commands below this number must not be applied, because their outcomes are gone. */
  firstPending: number;
  readonly outcomes: Map<number, Outcome>;
}

/** Drops the outcomes below `firstPending`. A lower number than before changes nothing. */
export function advanceWindow<Outcome>(
  window: OutcomeWindow<Outcome>,
  firstPending: number,
  onDrop?: (outcome: Outcome) => void,
): void {
  const { outcomes } = window;
  // The client chooses the number, so the loop must not depend on the size of the step.
  const isLongStep = firstPending - window.firstPending > outcomes.size;
  const drop = (number: number): void => {
    const outcome = outcomes.get(number);
    if (outcome === undefined || number >= firstPending) return;
    outcomes.delete(number);
    onDrop?.(outcome);
  };
  if (isLongStep) for (const number of outcomes.keys()) drop(number);
  else for (let number = window.firstPending; number < firstPending; number++) drop(number);
  window.firstPending = Math.max(window.firstPending, firstPending);
}
