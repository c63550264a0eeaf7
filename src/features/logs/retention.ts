/**
 * Retention of log lines. The collectors of one name share their lines, so the longest `retainMs` among them applies.
 */
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { RecordStore } from '../../core/ports/record-store.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { dayMs, hourMs, minuteMs } from './chunk.ts'
import type { ChunkStore } from './chunk-store.ts'

/** How long the retention of a collector still applies after it has stopped. It outlasts a weekend. */
const rememberedMs = 3 * dayMs

/** Records `retainMs` unless another collector has a longer one. @returns the longest. */
async function longestRetention(
  records: RecordStore,
  name: string,
  retainMs: number,
): Promise<number> {
  // Beside the checkpoints, whose keys begin with a quote.
  const target = { space: `log-files/${name}`, key: 'retention' }
  for (;;) {
    const stored = await records.get(target.space, target.key)
    const storedMs = Number(stored?.value ?? 0)
    if (storedMs > retainMs) return storedMs
    const write = { ...target, value: String(retainMs), expiresInMs: rememberedMs }
    const version = await records.put({ ...write, expected: stored?.version ?? 'absent' })
    if (version !== undefined) return retainMs
  }
}

/** Runs until the signal aborts. */
export async function expireLines(
  node: HoldfastNode,
  { name, retainMs }: { readonly name: string; readonly retainMs: number },
  store: ChunkStore,
  signal: AbortSignal,
): Promise<void> {
  const { clock, timers } = node.runtime
  const expiry = trackOutage(node, {
    task: `retention of logs "${name}"`,
    fields: { name },
    failedEvent: 'logRetentionFailed',
    signal,
  })
  for (let round = 0; !signal.aborted; round += 1) {
    try {
      const longestMs = await longestRetention(await node.port('records'), name, retainMs)
      // The first round only records, so that collectors which start together know of each other.
      if (round > 0) await store.expire(Math.floor(clock.wallMs()) - longestMs - 1, signal)
      expiry.recovered()
    } catch (error) {
      expiry.failed(error)
    }
    const delayMs = round === 0 ? minuteMs : Math.min(retainMs, hourMs)
    await sleep(timers, delayMs, { signal, background: true }).catch(() => {}) // aborted
  }
}
