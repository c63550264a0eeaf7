/**
 * Publishes statistics derived from counters, measurements and events. A process without a console computes none.
 */

import { levelOf } from '../../../core/observability/event-catalogue.ts'
import { eventSentence } from '../../../core/observability/event-sentence.ts'
import type { Fields, Observer } from '../../../core/observability/observer.ts'
import type { Publications } from '../../../core/observability/publications.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { trackActivity } from './activity.ts'
import type { BreakerState, RecentEvent } from './sections.ts'

/** @returns functions that unregister the listener and the snapshots. */
export function publishActivity(
  published: Publications,
  clock: Pick<Clock, 'wallMs' | 'monotonicMs'>,
): (() => void)[] {
  const { count, measure, read } = trackActivity(() => clock.monotonicMs())
  const { event, events, breakers } = trackRecentEvents(() => clock.wallMs())
  return [
    published.listen({ count, measure, event }),
    published.snapshot('activity', read),
    published.snapshot('events', events),
    published.snapshot('breakers', breakers),
  ]
}

interface RecentEvents extends Pick<Observer, 'event'> {
  events(): readonly RecentEvent[]
  breakers(): readonly BreakerState[]
}

type EventRecord = Omit<RecentEvent, 'sentence'> & { readonly fields: Fields }

const shownMax = 10
/** The limits apply to each event name, so a flood of one event cannot displace the others. */
const perName = { keptMax: 50, shownMax: 3 } as const
const keyFields = ['name', 'queue', 'service', 'policy', 'error', 'reason', 'message'] as const

function keyOf(fields: Fields): string {
  const texts = keyFields.map((field) => fields[field]).filter((value) => typeof value === 'string')
  return texts.join('\n').slice(0, 1_000)
}

/** Recent events of one process: its latest warnings and errors, and the state of its circuit breakers. */
export function trackRecentEvents(wallMs: () => number): RecentEvents {
  /** By name, then by subject and error, oldest first. */
  const latest = new Map<string, Map<string, EventRecord>>()
  let serial = 0
  const breakers = new Map<string, BreakerState>()
  return {
    event(name, fields = {}) {
      if (name === 'circuitOpened' || name === 'circuitClosed') {
        const policy = String(fields.policy)
        const isOpen = name === 'circuitOpened'
        const openings = (breakers.get(policy)?.openings ?? 0) + Number(isOpen)
        breakers.set(policy, { policy, isOpen, openings })
      }
      const level = levelOf(name, fields)
      if (level !== 'warn' && level !== 'error') return
      const records = latest.get(name) ?? new Map<string, EventRecord>()
      const dedupKey = keyOf(fields)
      const { count = 0, key = String(serial++) } = records.get(dedupKey) ?? {}
      records.delete(dedupKey)
      records.set(dedupKey, { name, key, level, fields, count: count + 1, atMs: wallMs() })
      if (records.size > perName.keptMax) records.delete(records.keys().next().value as string)
      latest.set(name, records)
    },
    events: () =>
      [...latest.values()]
        .flatMap((records) => [...records.values()].slice(-perName.shownMax))
        .sort((a, b) => b.atMs - a.atMs)
        .slice(0, shownMax)
        .map(({ fields, ...event }) => ({ ...event, sentence: eventSentence(event.name, fields) })),
    breakers: () => [...breakers.values()],
  }
}
