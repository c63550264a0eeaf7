/**
 * Publishes statistics derived from counters, measurements and events. A process without a console computes none.
 */
import type { Publications } from '../../observability/publications.ts'
import type { Clock } from '../../runtime/clock.ts'
import { activity } from './activity.ts'
import { recentEvents } from './recent-events.ts'

/** @returns functions that unregister the listener and the snapshots. */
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
