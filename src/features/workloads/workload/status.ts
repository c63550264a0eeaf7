/**
 * The status of workloads, for their owners and for the console: definitions, plan and reports in one view. It is as old
 * as the last report of each agent.
 */

import type { HoldfastNode } from '../../../core/ports/node.ts'
import { changeRecord } from '../../coordination/barrier/shared-record.ts'
import { noAgent } from './capacity.ts'
import { leaseName } from './controller.ts'
import {
  type AgentReport,
  type Assignment,
  emptyPlan,
  openWorkloadRecords,
  type Plan,
  planAddress,
  type ReplicaReport,
  replicasById,
  type Stored,
} from './records.ts'

export interface WorkloadStatus {
  readonly name: string
  readonly wanted: number
  readonly ready: number
  readonly copies: readonly (ReplicaReport & {
    readonly agent: string
    readonly revision: string
    /** It runs an earlier revision than the one that is defined. */
    readonly isOutdated: boolean
  })[]
  /** Why the replicas of the newest revision do not become ready. */
  readonly stalled: string | undefined
  /** Why some replicas are not scheduled. */
  readonly waiting: string | undefined
  /** Why `wanted` was last changed. */
  readonly scaled: string | undefined
}

export interface AgentStatus {
  readonly name: string
  readonly copies: number
  readonly cpu: { readonly reserved: number; readonly offered: number }
  readonly memoryMb: { readonly reserved: number; readonly offered: number }
}

/** The snapshot section `workloads`. */
export interface WorkloadsSection {
  readonly workloads: readonly WorkloadStatus[]
  readonly agents: readonly AgentStatus[]
}

/** @param only the name of one workload, defined or not. */
export async function readStatus(node: HoldfastNode, only?: string): Promise<WorkloadsSection> {
  const records = openWorkloadRecords(await node.port('records'))
  const [stored, defined, reports] = await Promise.all([
    records.plan(),
    records.list('workload'),
    records.list('workload-agent').then((all) => filterLiveAgents(node, all)),
  ])
  const plan = stored?.value ?? emptyPlan
  const reported = replicasById(reports)
  const present = new Set(reports.map(({ value }) => value.name))
  const placed = plan.copies.filter(({ agent }) => present.has(agent))

  function statusOf(name: string): WorkloadStatus {
    const {
      wanted = 0,
      scaled,
      revision: newest,
    } = defined.find(({ value }) => value.name === name)?.value ?? {}
    const copies = placed
      .filter(({ workload }) => workload === name)
      .map(({ id, agent, revision }) => ({
        id,
        agent,
        revision,
        isOutdated: revision !== newest,
        state: 'starting' as const,
        restarts: 0,
        ...reported.get(id),
      }))
    const ready = copies.filter(({ state }) => state === 'ready').length
    const { reason } = plan.waiting.find(({ workload }) => workload === name) ?? {}
    const waiting = wanted > 0 && present.size === 0 ? noAgent : reason
    const { stalled } = plan.updates?.find(({ to }) => to === newest) ?? {}
    return { name, wanted, ready, copies, waiting, stalled, scaled }
  }

  if (only !== undefined) return { workloads: [statusOf(only)], agents: [] }
  const agents = reports.map(({ value: { name, offers } }) => {
    const assigned = placed.filter(({ agent }) => agent === name)
    const use = (resource: 'cpu' | 'memoryMb') => ({
      reserved: assigned.reduce(
        (sum, { revision }) => sum + (plan.specifications[revision]?.needs[resource] ?? 0),
        0,
      ),
      offered: offers[resource],
    })
    return { name, copies: assigned.length, cpu: use('cpu'), memoryMb: use('memoryMb') }
  })
  return { workloads: defined.map(({ value }) => statusOf(value.name)), agents }
}

/** The scheduler deletes the reports of crashed agents, but no scheduler runs after the last agent has crashed. */
async function filterLiveAgents(
  node: HoldfastNode,
  reports: readonly Stored<AgentReport>[],
): Promise<readonly Stored<AgentReport>[]> {
  const leases = await node.port('leases')
  const isHeld = async (name: string) => (await leases.read(name)).length > 0
  if (reports.length === 0 || (await isHeld(leaseName('scheduler', 'plan')))) return reports
  const held = await Promise.all(reports.map(({ value }) => isHeld(leaseName('agent', value.name))))
  return reports.filter((_, index) => held[index])
}

/** Retires the quarantined replicas, so that new ones replace them. */
export async function endQuarantine(node: HoldfastNode, name: string): Promise<void> {
  const isQuarantined = (replica: Assignment) =>
    replica.workload === name && replica.isQuarantined && !replica.isLeaving
  await changeRecord<Plan>(node.runtime, await node.port('records'), planAddress, (plan) => {
    if (!plan?.copies.some(isQuarantined)) return undefined
    const copies = plan.copies.map((replica) =>
      isQuarantined(replica) ? { ...replica, isLeaving: true } : replica,
    )
    return { value: { ...plan, copies }, wakes: true }
  })
}

/** Publishes the snapshot section until the node stops. */
export function publishStatus(node: HoldfastNode): void {
  node.part('workloads', 'status', {}, () => {
    const { observer, signal } = node
    const unpublish = observer.snapshot('workloads', () => readStatus(node))
    const stop = async (): Promise<void> => unpublish()
    return { signal, stop, [Symbol.asyncDispose]: stop }
  })
}
