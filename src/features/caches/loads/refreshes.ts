/**
 * Reloads entries in the background. Refreshes leave a quarter of the load slots to callers, and wait for their turn without
 * a lease or a time limit, so a backlog neither blocks other processes nor times out.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { heldLocks } from '../../../core/runtime/lifecycle/continuation.ts'
import type { CacheContext } from '../context.ts'
import { selectVersion } from '../entries/versions.ts'
import { refreshSlotsOf } from '../load-slots.ts'
import { type Load, retainMaxMs, type Settings } from '../options.ts'
import { createSingleFlight, type Flight } from '../single-flight.ts'
import { batchKeysMax } from './batches.ts'
import type { Fills } from './fills.ts'

/**
 * Does nothing if another caller is loading, or the remaining TTL now exceeds `staleMs`.
 * @param hasOthers the entry holds several versions, so the store does not know the TTL of this one.
 */
export type Refresh = (
  key: string,
  storedKey: string,
  staleMs: number,
  hasOthers?: boolean,
  load?: Load<unknown>,
) => void

/** After a failed refresh, no process refreshes that key for this long. */
const failedPauseMs = 1_000
const refusedPauseMs = 200
/** Beyond this, a later read of the key asks again. */
const backlogMax = 10_000

export function createRefresh<Value>(
  { node, name, stopped, calls, pause }: CacheContext,
  { concurrency, loadAll, version = 1 }: Settings<Value>,
  fills: Fills,
  stopping: AbortSignal,
): Refresh {
  const flights = createSingleFlight<boolean>(stopped, backlogMax)
  const refreshing = new Set<string>()
  const waiting: (() => void)[] = []
  let freeTurns = loadAll ? batchKeysMax : refreshSlotsOf(concurrency)

  /** @returns whether it has loaded. */
  async function reload(
    [key, storedKey, staleMs, hasOthers, load]: Parameters<Refresh>,
    flight: Flight,
  ): Promise<boolean> {
    const requestedMs = node.runtime.clock.monotonicMs()
    const answer = await fills.claim(storedKey, hasOthers ? retainMaxMs : staleMs)
    if (!answer.right || (hasOthers && selectVersion(answer, version).leftMs > staleMs)) {
      await fills.release(answer.right)
      return false
    }
    try {
      await fills.loadAndFill(key, { answer, requestedMs }, flight, load, true)
    } catch (error) {
      if (!stopped.aborted) {
        node.observer.event('cacheRefreshFailed', { cache: name, ...errorFields(error) })
        await pause(failedPauseMs)
      }
      await fills.release(answer.right)
    }
    return true
  }

  async function reloadInTurn(request: Parameters<Refresh>, flight: Flight): Promise<boolean> {
    if (freeTurns > 0) freeTurns -= 1
    else await new Promise<void>((resolve) => waiting.push(resolve))
    try {
      stopping.throwIfAborted()
      return await calls.run(() => reload(request, flight))
    } finally {
      if (waiting.length > 0) waiting.shift()?.()
      else freeTurns += 1
    }
  }

  return (...request) => {
    const [key] = request
    if (refreshing.has(key) || refreshing.size >= backlogMax) return
    refreshing.add(key)
    // The shared tier reports its own failures, and the next reader tries again.
    const end = () => refreshing.delete(key)
    heldLocks
      .leave(() => flights.join(key, (flight) => reloadInTurn(request, flight), undefined))
      .then((hasLoaded) => (hasLoaded ? undefined : pause(refusedPauseMs)))
      .then(end, end)
  }
}
