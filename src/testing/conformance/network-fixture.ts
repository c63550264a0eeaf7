/**
 * Network faults between a store and its engine, for the cases that need them. `holdfast/testing/engines` has a proxy
 * of this shape.
 */
import { CheckFailed, show } from './assertions.ts'
import type { ConformanceBench } from './conformance.ts'

export interface FaultyNetwork {
  /** Resets all connections and refuses new ones, until `heal()`. */
  cut(): void
  /** Resets the open connections, but accepts new ones. */
  reset(): void
  /** Connections stay up, but nothing arrives, until `heal()`. */
  hold(direction: 'replies'): void
  heal(): void
}

export interface NetworkBench<Store> extends ConformanceBench<Store> {
  /** Between `store` and its engine, not between the engine and `another()`. Absent: cases that need it skip. */
  readonly network?: FaultyNetwork
}

/**
 * Checks what a caller saw after its call took effect and the reply was lost: either an unknown outcome or, if the driver
 * retried, the result of the first attempt.
 */
export function checkDoubt<Answer>(
  heard: unknown,
  isRight: (answer: Answer) => boolean,
  claim: string,
): void {
  const { value } = (heard ?? {}) as { readonly value?: Answer }
  const isKnown = value !== undefined && isRight(value)
  if (heard !== 'unknown' && !isKnown) throw new CheckFailed(`${claim}: ${show(heard)}`)
}

/** Polls until `probe` returns a truthy value, and returns that value. */
export async function eventually<Found>(
  bench: Pick<ConformanceBench<unknown>, 'passMs'>,
  withinMs: number,
  claim: string,
  probe: () => Found | Promise<Found>,
): Promise<NonNullable<Exclude<Found, false>>> {
  for (let waitedMs = 0; ; waitedMs += 25) {
    const found = await probe()
    if (found) return found as NonNullable<Exclude<Found, false>>
    if (waitedMs >= withinMs) throw new CheckFailed(`not within ${withinMs} ms: ${claim}`)
    await bench.passMs(25)
  }
}
