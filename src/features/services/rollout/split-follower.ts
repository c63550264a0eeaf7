/**
 * A caller's side of a rollout: follows the traffic split, and stores what its calls have shown. While the store is out of
 * reach the last split stays.
 */

import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { emptySamples, type Sample, type Samples, storeSamples } from './call-samples.ts'
import { readSplit, type Split, splitSpace } from './traffic-split.ts'

/** Without ports there is no split to follow. */
export type CallerNode = Pick<HoldfastNode, 'runtime' | 'observer'> & {
  readonly port?: HoldfastNode['port'] | undefined
}

/** Change notifications can be lost, so the record is read at least so often. */
const readMs = 1_000

function countsOf({ calls, errors, cancelled = 0, unserved = 0, abandoned = 0 }: Sample): number {
  return calls + errors + cancelled + unserved + abandoned
}

/**
 * Follows until the signal aborts. Never rejects.
 * @param changed gets each new split, and the samples in which the calls under it are to be counted.
 */
export async function followSplit(
  node: CallerNode,
  service: string,
  signal: AbortSignal,
  changed: (split: Split, samples: Samples) => void,
): Promise<void> {
  const { clock, random, timers } = node.runtime
  const caller = random.id('rollout-caller')
  const changes = notifier(timers)
  let unwatch: (() => void) | undefined
  let current: Split | undefined
  let samples = emptySamples()
  let reported = { counts: 0, atMs: Number.NEGATIVE_INFINITY }
  const polls = trackOutage(node, {
    task: `the traffic split of "${service}"`,
    fields: { service },
    failedEvent: 'splitUnknown',
    signal,
  })

  async function exchange(records: RecordStore): Promise<void> {
    const { split } = await readSplit(records, service)
    if (signal.aborted) return
    if (JSON.stringify(split) !== JSON.stringify(current)) {
      current = split
      samples = emptySamples()
      reported.counts = 0
      changed(split, samples)
    }
    const { next, present } = samples
    // An error can be counted later than its call.
    const now = {
      counts: countsOf(next) + countsOf(present),
      atMs: clock.monotonicMs(),
    }
    if (split.canary === undefined || now.counts === reported.counts) return
    if (now.atMs - reported.atMs < split.canary.reportMs) return
    await storeSamples(records, split.canary.window, caller, samples)
    reported = now
  }

  if (node.port === undefined) return changed({}, samples)
  while (!signal.aborted) {
    try {
      const records = await polls.watch(node.port('records'))
      unwatch ??= records.watch(splitSpace, changes.notify)
      await polls.watch(exchange(records))
      polls.recovered()
    } catch (error) {
      polls.failed(error)
    }
    const timeoutMs = Math.min(readMs, current?.canary?.reportMs ?? readMs)
    await changes.wait({ timeoutMs, signal, background: true })
  }
  unwatch?.()
}
