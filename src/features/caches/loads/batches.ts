/**
 * Collects keys for `loadAll`. Keys that missed together may get their fill leases in different ticks, so a batch also waits
 * briefly for the claims that were in flight when it began. It serves many callers, and runs in the async context of none.
 */
import type { Timers } from '../../../core/runtime/clock.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'

export interface Batches<Request, Result> {
  /** @returns the result of the whole batch. */
  add(key: string, request: Request): Promise<Result>
  expect(claim: Promise<unknown>): void
}

export const batchKeysMax = 1_000
const claimsWaitMs = 50

/** @param linger keeps a batch open for more keys while it could not start anyway. */
export function createBatches<Request, Result>(
  timers: Timers,
  send: (requests: ReadonlyMap<string, Request>) => Promise<Result>,
  linger: () => Promise<void> | undefined,
): Batches<Request, Result> {
  const claims = new Set<Promise<unknown>>()
  let open:
    | { readonly requests: Map<string, Request>; readonly result: Promise<Result> }
    | undefined

  async function collect(requests: ReadonlyMap<string, Request>): Promise<Result> {
    if (claims.size > 0) await settledWithin(timers, claimsWaitMs, Promise.allSettled(claims))
    await linger()
    await new Promise<void>((resolve) => timers.defer(resolve))
    if (open?.requests === requests) open = undefined
    return send(requests)
  }

  return {
    add(key, request) {
      if (!open || open.requests.size >= batchKeysMax || open.requests.has(key)) {
        const requests = new Map<string, Request>()
        open = { requests, result: withoutContext(timers, () => collect(requests)) }
      }
      open.requests.set(key, request)
      return open.result
    },
    expect(claim) {
      const end = () => claims.delete(claim)
      claims.add(claim)
      claim.then(end, end)
    },
  }
}
