/**
 * The observer behind `prometheus()`, on any clock: counters, histograms and gauges, and a count of warnings and errors.
 */
import { levelOf } from '../event-catalogue.ts'
import type { Observer } from '../observer.ts'
import { gaugeReaders } from './gauges.ts'
import { createInstruments, type MetricsContext } from './instruments.ts'
import { register } from './registry.ts'

/** They begin at 0, because `increase()` does not see the first increment of a new series. */
const rareCounters = ['leaseRenewalsFailed', 'leasesLost', 'metricReadsFailed']
/** The same for the events that the shipped alerting rules select. */
const rareEvents = [
  'branchStillPrepared',
  'entriesMissed',
  'groupBehind',
  'jobLeaseLost',
  'scheduleBlocked',
  'scheduleSkipped',
  'scheduledRunFailed',
  'scheduledRunGivenUp',
]

export type MetricsObserver = Pick<Observer, 'event' | 'count' | 'measure' | 'snapshot'>

export function metricsObserver(context: MetricsContext): MetricsObserver {
  const { count, measure } = createInstruments(context)
  for (const name of rareCounters) count(name, undefined, 0)
  for (const event of rareEvents) count('events', { event, level: levelOf(event, {}) }, 0)
  const { gauges, snapshot } = gaugeReaders(context, count)
  for (const gauge of gauges) register(context.registry, { ...gauge, type: 'gauge' })
  return {
    count,
    measure,
    snapshot,
    event(event, fields) {
      const level = levelOf(event, fields)
      if (level === 'warn' || level === 'error') count('events', { event, level })
    },
  }
}
