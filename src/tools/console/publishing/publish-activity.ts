/**
 * Publishes statistics derived from counters, measurements and events. A process without a console computes none.
 */
import type { Publications } from '../../../core/observability/publications.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { trackActivity } from './activity.ts'
import { trackRecentEvents } from './recent-events.ts'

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
