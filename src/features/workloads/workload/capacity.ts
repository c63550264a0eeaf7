/**
 * Tracks the free capacity of agents during one round of placement, and chooses the replicas that a higher priority must
 * preempt.
 */
import type { AgentReport, Assignment, ReplicaReport } from './records.ts'
import { isAllowed, type Specification } from './specification.ts'

/** A replica as the scheduler sees it. */
export interface PlacedReplica {
  assignment: Assignment
  readonly specification: Specification
  readonly isReady: boolean
  readonly report?: ReplicaReport | undefined
}

/** Uses integers, so that ten replicas of 0.1 cores fit into one core. */
interface Capacity {
  readonly milliCpu: number
  readonly memoryMb: number
}

export interface Host {
  readonly report: AgentReport
  readonly isStale: boolean
  readonly copies: PlacedReplica[]
  now: Capacity
  /** The capacity once the draining replicas have exited, minus what is reserved for waiting ones. */
  soon: Capacity
}

export function createHost(report: AgentReport, isStale: boolean): Host {
  const free = addNeeds({ milliCpu: 0, memoryMb: 0 }, { needs: report.offers }, 1)
  return { report, isStale, copies: [], now: free, soon: free }
}

export function addNeeds(
  free: Capacity,
  { needs }: Pick<Specification, 'needs'>,
  times: 1 | -1,
): Capacity {
  return {
    milliCpu: free.milliCpu + times * Math.round(needs.cpu * 1_000),
    memoryMb: free.memoryMb + times * needs.memoryMb,
  }
}

export function fits(free: Capacity, { needs }: Specification): boolean {
  return free.milliCpu >= Math.round(needs.cpu * 1_000) && free.memoryMb >= needs.memoryMb
}

export function occupy(host: Host, replica: PlacedReplica): void {
  host.copies.push(replica)
  host.now = addNeeds(host.now, replica.specification, -1)
  if (!replica.assignment.isLeaving) host.soon = addNeeds(host.soon, replica.specification, -1)
}

/** Returns why the agent cannot run this specification, regardless of its capacity. */
export function findObstacle({ report, isStale }: Host, wanted: Specification): string | undefined {
  if (report.isLeaving) return 'is stopping'
  if (isStale) return 'does not report'
  if (!isAllowed(report.allow, wanted.command)) return 'does not allow the command'
  const labels = Object.entries(wanted.needs.labels)
  const missing = labels.find(([key, value]) => report.offers.labels[key] !== value)
  return missing && `lacks the label ${missing.join('=')}`
}

export const noAgent = 'no agent runs; start one with "npx holdfast agent"'

export function explainNoPlacement(hosts: readonly Host[], wanted: Specification): string {
  if (hosts.length === 0) return noAgent
  const { cpu, memoryMb } = wanted.needs
  const reasons = hosts.slice(0, 5).map((host) => {
    const shortage =
      host.soon.memoryMb < memoryMb
        ? `has ${host.soon.memoryMb} MB left, not ${memoryMb}`
        : `has ${host.soon.milliCpu / 1_000} cpu left, not ${cpu}`
    return `${host.report.name} ${findObstacle(host, wanted) ?? shortage}`
  })
  return reasons.join('; ') + (hosts.length > 5 ? `; and ${hosts.length - 5} more agents` : '')
}

export function countReplicas({ copies }: Host, workload: string): number {
  return copies.filter(
    ({ assignment }) => assignment.workload === workload && !assignment.isLeaving,
  ).length
}

/** Returns the utilization of the scarcer resource, from 0 to 1. */
export function usedShare({ soon, report: { offers } }: Host): number {
  return (
    1 - Math.min(soon.milliCpu / (offers.cpu * 1_000 || 1), soon.memoryMb / (offers.memoryMb || 1))
  )
}

/** A replica that uses less than this many cores counts as idle, unless it reports its work. */
const idleCpu = 0.05

/** How much work a stop of the replica would interrupt. */
export function workOf({ report }: PlacedReplica): number {
  return report?.inFlight ?? Number((report?.cpu ?? 0) >= idleCpu)
}

/** Removes all lower priorities, then spares as many as fit, highest and then busiest first. Returns `undefined` if preemption would not help. */
export function choosePreemptions(host: Host, wanted: Specification): PlacedReplica[] | undefined {
  const lower = host.copies
    .filter(
      (replica) =>
        !replica.assignment.isLeaving && replica.specification.priority < wanted.priority,
    )
    .sort(
      (one, other) =>
        other.specification.priority - one.specification.priority || workOf(other) - workOf(one),
    )
  let free = lower.reduce((sum, replica) => addNeeds(sum, replica.specification, 1), host.soon)
  if (!fits(free, wanted)) return undefined
  const victims: PlacedReplica[] = []
  for (const replica of lower) {
    const spared = addNeeds(free, replica.specification, -1)
    if (fits(spared, wanted)) free = spared
    else victims.push(replica)
  }
  return victims
}

/** Returns the first item with the lowest ranks, compared lexicographically. */
export function minBy<Item>(
  items: readonly Item[],
  ranksOf: (item: Item) => number[],
): Item | undefined {
  let best: { readonly item: Item; readonly ranks: number[] } | undefined
  for (const item of items) {
    const ranks = ranksOf(item)
    const difference = ranks.map((rank, index) => rank - (best?.ranks[index] ?? 0)).find(Boolean)
    if (best === undefined || (difference ?? 0) < 0) best = { item, ranks }
  }
  return best?.item
}
