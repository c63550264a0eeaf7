/**
 * When an agent stops, each of its ready replicas keeps running until the replacements on other agents are ready, or until it
 * is clear that none will be.
 */
import type { Runtime } from '../../runtime/runtime.ts'
import { settledWithin, sleep } from '../../runtime/sleep.ts'
import {
  type AgentReport,
  type Assignment,
  copiesById,
  type Plan,
  type WorkloadRecords,
} from '../workload/records.ts'
import type { LocalCopies } from './local-copies.ts'

export const handoverMsMax = 30_000
const lookEveryMs = 200

export interface Handover {
  readonly agent: string
  readonly records: WorkloadRecords
  readonly copies: LocalCopies
  readonly withinMs: number
}

/** Never rejects: without the store there is no handover, and the agent's controller reports that outage. */
export async function handOver({ timers }: Runtime, handover: Handover): Promise<void> {
  const { agent, records, copies, withinMs } = handover
  let isOver = false
  async function look(): Promise<void> {
    while (!isOver && copies.reports().some(({ state }) => state === 'ready')) {
      const [stored, reports] = await Promise.all([records.plan(), records.list('workload-agent')])
      const others = reports.filter(({ value }) => value.name !== agent && !value.isLeaving)
      if (stored === undefined || others.length === 0) return
      const awaited = awaitedCopies(stored.value, agent, others)
      copies.keepOnly(awaited)
      if (awaited.size === 0) return
      await sleep(timers, lookEveryMs)
    }
  }
  const looking = look().catch(() => {})
  await settledWithin(timers, withinMs, looking)
  isOver = true
}

/** Returns the ids of the agent's replicas for which a replacement may still become ready. */
function awaitedCopies(
  plan: Plan,
  agent: string,
  others: readonly { readonly value: AgentReport }[],
): ReadonlySet<string> {
  const reported = copiesById(others)
  const staying = new Set(others.map(({ value }) => value.name))
  function isStarting(copy: Assignment): boolean {
    if (copy.isLeaving || !staying.has(copy.agent)) return false
    const { state, lastExit, uptimeMs = 0 } = reported.get(copy.id) ?? {}
    const { startMs = handoverMsMax } = plan.specifications[copy.revision]?.health ?? {}
    return state !== 'ready' && lastExit === undefined && uptimeMs <= startMs
  }
  const starting = new Set(plan.copies.filter(isStarting).map(({ workload }) => workload))
  const awaited = plan.copies.filter(
    (copy) =>
      copy.agent === agent &&
      // A fenced replica must exit before its replacement starts.
      plan.specifications[copy.revision]?.fence === false &&
      (!copy.isLeaving || starting.has(copy.workload)),
  )
  return new Set(awaited.map(({ id }) => id))
}
