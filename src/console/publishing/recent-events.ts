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

const shownMax = 10

export function recentEvents(wallMs: () => number): RecentEvents {
  /** One for each name of the catalogue, so a storm of one event displaces no other. */
  const latest = new Map<string, Omit<RecentEvent, 'sentence'> & { readonly fields: Fields }>()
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
      const count = (latest.get(name)?.count ?? 0) + 1
      latest.set(name, { name, level, fields, count, atMs: wallMs() })
    },
    events: () =>
      [...latest.values()]
        .sort((one, other) => other.atMs - one.atMs)
        .slice(0, shownMax)
        .map(({ fields, ...event }) => ({ ...event, sentence: eventSentence(event.name, fields) })),
    breakers: () => [...breakers.values()],
  }
}
