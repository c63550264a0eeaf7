/**
 * Tracks the free capacity of agents during one round of placement, and chooses the replicas that a higher priority must
 * preempt.
 */
import type { AgentReport, Assignment, CopyReport } from './records.ts'
import { isAllowed, type Specification } from './specification.ts'

/** A replica as the scheduler sees it. */
export interface Placed {
  assignment: Assignment
  readonly specification: Specification
  readonly isReady: boolean
  readonly report?: CopyReport | undefined
}

/** Uses integers, so that ten replicas of 0.1 cores fit into one core. */
interface Room {
  readonly milliCpu: number
  readonly memoryMb: number
}

export interface Host {
  readonly report: AgentReport
  readonly isStale: boolean
  readonly copies: Placed[]
  now: Room
  /** The capacity once the draining replicas have exited, minus what is reserved for waiting ones. */
  soon: Room
}

export function hostOf(report: AgentReport, isStale: boolean): Host {
  const room = plus({ milliCpu: 0, memoryMb: 0 }, { needs: report.offers }, 1)
  return { report, isStale, copies: [], now: room, soon: room }
}

export function plus(room: Room, { needs }: Pick<Specification, 'needs'>, times: 1 | -1): Room {
  return {
    milliCpu: room.milliCpu + times * Math.round(needs.cpu * 1_000),
    memoryMb: room.memoryMb + times * needs.memoryMb,
  }
}

export function fits(room: Room, { needs }: Specification): boolean {
  return room.milliCpu >= Math.round(needs.cpu * 1_000) && room.memoryMb >= needs.memoryMb
}

export function occupy(host: Host, copy: Placed): void {
  host.copies.push(copy)
  host.now = plus(host.now, copy.specification, -1)
  if (!copy.assignment.isLeaving) host.soon = plus(host.soon, copy.specification, -1)
}

/** Returns why the agent cannot run this specification, regardless of its capacity. */
export function obstacle({ report, isStale }: Host, wanted: Specification): string | undefined {
  if (report.isLeaving) return 'is stopping'
  if (isStale) return 'does not report'
  if (!isAllowed(report.allow, wanted.command)) return 'does not allow the command'
  const labels = Object.entries(wanted.needs.labels)
  const missing = labels.find(([key, value]) => report.offers.labels[key] !== value)
  return missing && `lacks the label ${missing.join('=')}`
}

export const noAgent = 'no agent runs; start one with "npx holdfast agent"'

export function whyNowhere(hosts: readonly Host[], wanted: Specification): string {
  if (hosts.length === 0) return noAgent
  const { cpu, memoryMb } = wanted.needs
  const reasons = hosts.slice(0, 5).map((host) => {
    const shortage =
      host.soon.memoryMb < memoryMb
        ? `has ${host.soon.memoryMb} MB left, not ${memoryMb}`
        : `has ${host.soon.milliCpu / 1_000} cpu left, not ${cpu}`
    return `${host.report.name} ${obstacle(host, wanted) ?? shortage}`
  })
  return reasons.join('; ') + (hosts.length > 5 ? `; and ${hosts.length - 5} more agents` : '')
}

export function copiesOn({ copies }: Host, workload: string): number {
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

/** Removes all lower priorities, then spares as many as fit, highest first. Returns `undefined` if preemption would not help. */
export function victimsOn(host: Host, wanted: Specification): Placed[] | undefined {
  const lower = host.copies
    .filter((copy) => !copy.assignment.isLeaving && copy.specification.priority < wanted.priority)
    .sort((one, other) => other.specification.priority - one.specification.priority)
  let room = lower.reduce((sum, copy) => plus(sum, copy.specification, 1), host.soon)
  if (!fits(room, wanted)) return undefined
  const victims: Placed[] = []
  for (const copy of lower) {
    const spared = plus(room, copy.specification, -1)
    if (fits(spared, wanted)) room = spared
    else victims.push(copy)
  }
  return victims
}

/** Returns the first item with the lowest ranks, compared lexicographically. */
export function lowest<Item>(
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
