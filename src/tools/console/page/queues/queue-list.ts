/**
 * Merges the queues and consumers that processes report. Queues with overdue messages come first.
 */
import type { Activity } from '../../publishing/sections.ts'
import type { WorkName } from '../../work/types.ts'
import { groupBy, latestBySection, memoizeByView, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { byName } from '../parts/rows.tsx'

interface QueuePart {
  readonly name: string
  readonly ready: number
  readonly delayed: number
  readonly inFlight: number
  /** Waiting behind an unsettled message of the same key. */
  readonly blocked: number
  readonly dead: number
  readonly oldestMs: number
}

interface ConsumerPart {
  readonly queue: string
  readonly inHand: number
  readonly concurrency: number
  readonly isPaused?: boolean
  /** The messages whose handlers have run longest. */
  readonly slowest?: readonly { readonly id: string; readonly runningMs: number }[]
}

export interface Consumer extends ConsumerPart {
  /** Tells the consumers of one process apart. */
  readonly label: string
  readonly instance: string
  readonly old: boolean
}

export interface Queue extends QueuePart {
  readonly consumers: readonly Consumer[]
  /** The process that reported it. */
  readonly instance: string
  readonly sentPerSecond: number
  readonly handledPerSecond: number
  /** Whether its oldest message has waited too long. */
  readonly ages: boolean
  readonly old: boolean
  readonly atMs: number
  /** For all processes. */
  readonly isPaused?: boolean
}

/** A queue's health depends on the age of its messages, not on their number. */
export const lateAfterMs = 5_000

export const selectQueues: (view: ConsoleView) => readonly Queue[] = memoizeByView((view) => {
  const consumers = new Map<string, Consumer[]>()
  for (const { part, section, instance, old } of readSections<ConsumerPart>(view, 'consumers/')) {
    const existing = consumers.get(part.queue) ?? []
    const label = section.slice('consumers/'.length)
    consumers.set(part.queue, [...existing, { ...part, label, instance, old }])
  }
  const sent = sumRates(view, 'sent')
  const handled = sumRates(view, 'handled')
  return latestBySection(readSections<QueuePart>(view, 'queues/'))
    .map(({ part, old, atMs, instance }) => ({
      ...part,
      instance,
      sentPerSecond: sent.get(part.name) ?? 0,
      handledPerSecond: handled.get(part.name) ?? 0,
      old,
      atMs,
      ages: part.ready > 0 && part.oldestMs >= lateAfterMs,
      consumers: consumers.get(part.name) ?? [],
    }))
    .sort(byUrgency)
})

function byUrgency(a: Queue, b: Queue): number {
  return (
    Number(b.ages) - Number(a.ages) ||
    Number(b.dead > 0) - Number(a.dead > 0) ||
    byName(a.name, b.name)
  )
}

/** Adds the queues that only the store knows, and takes its figures where no running process has any. */
export function withStored(view: ConsoleView, stored: readonly WorkName[]): readonly Queue[] {
  const queues = new Map(selectQueues(view).map((queue) => [queue.name, queue]))
  for (const { name, counts, isPaused = false, facts } of stored) {
    const existing = queues.get(name)
    const {
      waiting: ready = 0,
      'in-flight': inFlight = 0,
      delayed = 0,
      blocked = 0,
      dead = 0,
    } = counts
    const oldestMs = facts?.[0]?.durationMs ?? 0
    const figures = {
      ready,
      inFlight,
      delayed,
      blocked,
      dead,
      oldestMs,
      ages: oldestMs >= lateAfterMs,
    }
    const idle = {
      name,
      consumers: [],
      instance: '',
      sentPerSecond: 0,
      handledPerSecond: 0,
      atMs: view.nowMs,
    }
    queues.set(
      name,
      existing?.old === false
        ? { ...existing, isPaused }
        : { ...idle, ...existing, ...figures, old: false, isPaused },
    )
  }
  return [...queues.values()].sort(byUrgency)
}

interface GroupPart {
  readonly group: string
  readonly waiting: number
  readonly oldestMs: number
}

export interface Group extends GroupPart, Pick<Queue, 'ages' | 'old' | 'atMs'> {
  readonly instances: readonly string[]
  readonly perSecond: number
}

export const selectGroups: (view: ConsoleView) => readonly Group[] = memoizeByView((view) => {
  const parts = readSections<GroupPart>(view, 'groups/')
  const members = groupBy(
    parts.filter(({ old }) => !old),
    ({ section }) => section,
  )
  const handled = sumRates(view, 'handled')
  return latestBySection(parts)
    .map(({ section, part, old, atMs }) => ({
      ...part,
      old,
      atMs,
      ages: part.waiting > 0 && part.oldestMs >= lateAfterMs,
      instances: members.get(section)?.map(({ instance }) => instance) ?? [],
      perSecond: handled.get(part.group) ?? 0,
    }))
    .sort((a, b) => Number(b.ages) - Number(a.ages) || byName(a.group, b.group))
})

function sumRates(view: ConsoleView, field: 'sent' | 'handled'): ReadonlyMap<string, number> {
  const sums = new Map<string, number>()
  for (const { part, old } of readSections<Activity>(view, 'activity')) {
    for (const [name, rate] of old ? [] : part[field]) sums.set(name, (sums.get(name) ?? 0) + rate)
  }
  return sums
}
