/**
 * Publishes what is derived from counters, measurements and events. A process without a console derives nothing.
 */
import type { Publications } from '../../observability/publications.ts'
import type { Clock } from '../../runtime/clock.ts'
import { activity } from './activity.ts'
import { recentEvents } from './recent-events.ts'

/** @returns what withdraws each piece. */
export function publishActivity(
  published: Publications,
  clock: Pick<Clock, 'wallMs' | 'monotonicMs'>,
): (() => void)[] {
  const { count, measure, read } = activity(() => clock.monotonicMs())
  const { event, events, breakers } = recentEvents(() => clock.wallMs())
  return [
    published.listen({ count, measure, event }),
    published.snapshot('activity', read),
    published.snapshot('events', events),
    published.snapshot('breakers', breakers),
  ]
}
