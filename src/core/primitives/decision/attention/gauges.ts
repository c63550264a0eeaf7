/**
 * Publishes how many unfinished decisions need attention, for gauges. It counts every name in the store, so that one process
 * reports what another has abandoned. A process that nobody observes reads nothing.
 */
import type { HoldfastNode } from '../../../ports/node.ts'
import type { Attention, WatchedFamily } from './attention.ts'
import { readOpenDecisions } from './open-decisions.ts'

type Counts = Record<Attention | 'open' | 'oldestMs', number>

const freshMs = 10_000
const published = new WeakMap<HoldfastNode, Set<string>>()

/** Publishes the section `open-transactions/GROUP` until the node stops. A repeated call does nothing. */
export function publishOpenDecisions(
  node: HoldfastNode,
  group: string,
  families: readonly WatchedFamily[],
): void {
  const groups = published.get(node) ?? new Set()
  if (groups.has(group) || node.signal.aborted) return
  published.set(node, groups.add(group))
  const { clock } = node.runtime
  /** A name stays when its last decision has ended, so that its gauges fall to 0. */
  const known = new Set<string>()
  let last: { readonly atMs: number; readonly value: object } | undefined

  async function read(): Promise<object> {
    const atMs = clock.monotonicMs()
    if (last !== undefined && atMs - last.atMs < freshMs) return last.value
    const nowMs = clock.wallMs()
    const { open, isPartial } = await readOpenDecisions(await node.port('records'), families, nowMs)
    for (const { name } of open) known.add(name)
    const none: Counts = { open: 0, parked: 0, abandoned: 0, failing: 0, old: 0, oldestMs: 0 }
    const byName = new Map([...known].map((name) => [name, { ...none }]))
    for (const { name, attention, progress } of open) {
      const counts = byName.get(name) as Counts
      counts.open += 1
      if (attention !== undefined) counts[attention] += 1
      if (attention === 'old')
        counts.oldestMs = Math.max(counts.oldestMs, nowMs - (progress.sinceMs ?? nowMs))
    }
    last = { atMs, value: { isPartial, names: [...byName] } }
    return last.value
  }

  const withdraw = node.observer.snapshot(`open-transactions/${group}`, read)
  node.signal.addEventListener('abort', withdraw, { once: true })
}
