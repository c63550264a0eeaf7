/**
 * Tells the processes without `source` that the index follows a table, and which generation is kept in step with it.
 *
 * Those that have `source` keep changing one register, which names the generation that they search. The others time how long it has
 * stood still, so no clocks are compared.
 */
import { type Catalog, type View, viewAgeMaxMs } from './catalog.ts'
import type { IndexContext } from './context.ts'
import { followedId, type Generation } from './generations.ts'

const heartbeatMs = { changing: 3_000, steady: 15_000 }
/** After a rollback, readers leave the higher generation when it has had no heartbeat for this long. */
const takeoverMs = 8_000
const reportMs = 60_000
/** After this time, a process that calls `set` or `delete` concludes that `source` was removed. */
const removedMs = 600_000

/** @returns a function to call with each new view. */
export function trackFollowed(context: IndexContext, catalog: Catalog, hasWritten: () => boolean) {
  const { node, name: index, source } = context
  const { clock } = node.runtime
  let seen = { version: 0, sinceMs: 0, isReported: false }
  let lastViewMs = 0

  function measureIdleMs({ registers, readAtMs }: View): number {
    const { version = 0 } = registers.get(followedId) ?? {}
    const nowMs = clock.monotonicMs()
    // The others could not send heartbeats during an outage either.
    if (seen.version !== version || nowMs - lastViewMs > viewAgeMaxMs)
      seen = { version, sinceMs: nowMs, isReported: false }
    lastViewMs = nowMs
    return readAtMs - seen.sinceMs
  }

  function isDue({ followed, live }: View, serving: Generation, idleMs: number): boolean {
    if (followed === undefined || followed.number < serving.number) return true
    if (followed !== serving) return idleMs >= takeoverMs
    return idleMs >= heartbeatMs[live.length > 1 ? 'changing' : 'steady']
  }

  return async (view: View & { readonly serving: Generation }): Promise<void> => {
    const { serving, isReader } = view
    const idleMs = measureIdleMs(view)
    if (source !== undefined && isDue(view, serving, idleMs))
      await catalog.registers.replace(followedId, serving.number)
    if (!isReader || idleMs < reportMs) return
    if (!seen.isReported)
      node.observer.event('searchGenerationUnfollowed', { index, generation: serving.number })
    seen.isReported = true
    if (idleMs >= removedMs && hasWritten()) await catalog.registers.replace(followedId, undefined)
  }
}
