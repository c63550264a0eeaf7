/**
 * When an agent stops, each of its ready replicas keeps running until the replacements on other agents are ready, or until it
 * is clear that none will be.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import {
  type AgentReport,
  type Assignment,
  type Plan,
  replicasById,
  type WorkloadRecords,
} from '../workload/records.ts'
import type { LocalReplicas } from './local-replicas.ts'

export const handoverMsMax = 30_000
const pollEveryMs = 200

export interface Handover {
  readonly agent: string
  readonly records: WorkloadRecords
  readonly copies: LocalReplicas
  readonly withinMs: number
}

/** Never rejects: without the store there is no handover, and the agent's controller reports that outage. */
export async function handOver({ timers }: Runtime, handover: Handover): Promise<void> {
  const { agent, records, copies, withinMs } = handover
  let isDone = false
  async function poll(): Promise<void> {
    while (!isDone && copies.reports().some(({ state }) => state === 'ready')) {
      const [stored, reports] = await Promise.all([records.plan(), records.list('workload-agent')])
      const others = reports.filter(({ value }) => value.name !== agent && !value.isLeaving)
      if (stored === undefined || others.length === 0) return
      const awaited = findAwaitingReplacement(stored.value, agent, others)
      copies.keepOnly(awaited)
      if (awaited.size === 0) return
      await sleep(timers, pollEveryMs)
    }
  }
  const polling = poll().catch(() => {})
  await settledWithin(timers, withinMs, polling)
  isDone = true
}

/** Returns the ids of the agent's replicas for which a replacement may still become ready. */
function findAwaitingReplacement(
  plan: Plan,
  agent: string,
  others: readonly { readonly value: AgentReport }[],
): ReadonlySet<string> {
  const reported = replicasById(others)
  const staying = new Set(others.map(({ value }) => value.name))
  function isStarting(replica: Assignment): boolean {
    if (replica.isLeaving || !staying.has(replica.agent)) return false
    const { state, lastExit, uptimeMs = 0 } = reported.get(replica.id) ?? {}
    const { startMs = handoverMsMax } = plan.specifications[replica.revision]?.health ?? {}
    return state !== 'ready' && lastExit === undefined && uptimeMs <= startMs
  }
  const starting = new Set(plan.copies.filter(isStarting).map(({ workload }) => workload))
  const awaited = plan.copies.filter(
    (replica) =>
      replica.agent === agent &&
      // A fenced replica must exit before its replacement starts.
      plan.specifications[replica.revision]?.fence === false &&
      (!replica.isLeaving || starting.has(replica.workload)),
  )
  return new Set(awaited.map(({ id }) => id))
}
