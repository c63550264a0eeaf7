/**
 * Recent events of one process: its latest warnings and errors, and the state of its circuit breakers.
 */
import { levelOf } from '../../observability/event-catalogue.ts'
import { eventSentence } from '../../observability/event-sentence.ts'
import type { Fields, Observer } from '../../observability/observer.ts'
import type { BreakerState, RecentEvent } from './sections.ts'

export interface RecentEvents extends Pick<Observer, 'event'> {
  events(): readonly RecentEvent[]
  breakers(): readonly BreakerState[]
}

type Kept = Omit<RecentEvent, 'sentence'> & { readonly fields: Fields }

const shownMax = 10
/** The limits apply to each event name, so a flood of one event cannot displace the others. */
const perName = { keptMax: 50, shownMax: 3 } as const
const keyFields = ['name', 'queue', 'service', 'policy', 'error', 'reason', 'message'] as const

function keyOf(fields: Fields): string {
  const texts = keyFields.map((field) => fields[field]).filter((one) => typeof one === 'string')
  return texts.join('\n').slice(0, 1_000)
}

export function recentEvents(wallMs: () => number): RecentEvents {
  /** By name, then by subject and error, oldest first. */
  const latest = new Map<string, Map<string, Kept>>()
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
      const kept = latest.get(name) ?? new Map<string, Kept>()
      const same = keyOf(fields)
      const { count = 0, key = String(serial++) } = kept.get(same) ?? {}
      kept.delete(same)
      kept.set(same, { name, key, level, fields, count: count + 1, atMs: wallMs() })
      if (kept.size > perName.keptMax) kept.delete(kept.keys().next().value as string)
      latest.set(name, kept)
    },
    events: () =>
      [...latest.values()]
        .flatMap((kept) => [...kept.values()].slice(-perName.shownMax))
        .sort((one, other) => other.atMs - one.atMs)
        .slice(0, shownMax)
        .map(({ fields, ...event }) => ({ ...event, sentence: eventSentence(event.name, fields) })),
    breakers: () => [...breakers.values()],
  }
}
