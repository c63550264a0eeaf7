/**
 * Bridge to Prometheus: what nodes count, measure and publish becomes metrics in your registry, beside your own.
 *
 * Not promised: an HTTP endpoint. You serve `await registry.metrics()` where only Prometheus can reach it.
 */

import { InvalidArgumentError } from '../../errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireList,
  requireOptions,
  shownValue,
} from '../../options/arguments.ts'
import { checkOptionNames, optionNames } from '../../options/option-names.ts'
import { nodeClock, nodeTimers } from '../../runtime/nodejs/clock.ts'
import { levelOf } from '../event-catalogue.ts'
import type { Observer } from '../observer.ts'
import { gaugeReaders } from './gauges.ts'
import { createInstruments, type MetricsContext, type PrometheusOptions } from './instruments.ts'
import { processMetrics } from './process-metrics.ts'
import { isTaken, type PrometheusRegistry, register } from './registry.ts'

/**
 * An observer that registers Holdfast's metrics in your Prometheus registry: `observe: [prometheus(registry)]`. Call it
 * once for each registry; several nodes can share the result.
 */
export function prometheus(
  registry: PrometheusRegistry,
  options: PrometheusOptions = {},
): MetricsObserver & Pick<Observer, 'attach'> {
  if (typeof registry?.registerMetric !== 'function') {
    throw new InvalidArgumentError(
      `registry is ${shownValue(registry)}; expected a Registry of @prometheus-io/client or prom-client`,
    )
  }
  requireOptions('options of prometheus()', options)
  const { seriesMax = 1_000, buckets = {}, traceId } = options
  requireInteger('seriesMax', seriesMax, 1, 100_000)
  if (traceId !== undefined) requireFunction('traceId', traceId)
  requireOptions('buckets', buckets)
  for (const [name, bounds] of Object.entries(buckets)) requireBounds(name, bounds)
  if (isTaken(registry, 'process_cpu_seconds')) {
    throw new InvalidArgumentError(
      'this registry has the metrics of Holdfast already; expected one prometheus(registry), shared by all nodes',
    )
  }
  const context = { ...options, registry, seriesMax, clock: nodeClock(), timers: nodeTimers() }
  const observer = metricsObserver(context)
  processMetrics(context, observer)
  return { ...observer, attach: (node) => checkOptionNames(node, 'prometheus()', options, names) }
}

const names = optionNames<PrometheusOptions>({ seriesMax: true, buckets: true, traceId: true })

function requireBounds(name: string, bounds: readonly number[]): void {
  const subject = `buckets of ${shownValue(name)}`
  requireList(subject, bounds, 100)
  for (const [index, bound] of bounds.entries()) {
    if (Number.isFinite(bound) && bound >= 0 && bound > (bounds[index - 1] ?? -1)) continue
    throw new InvalidArgumentError(
      `${subject} have ${shownValue(bound)}; expected rising numbers from 0`,
    )
  }
}

/** They begin at 0, because `increase()` does not see the first increment of a new series. */
const rareCounters = ['leaseRenewalsFailed', 'leasesLost', 'metricReadsFailed']
/** The same for the events that the shipped alerting rules select. */
const rareEvents = [
  'branchStillPrepared',
  'entriesMissed',
  'groupBehind',
  'groupRewound',
  'jobLeaseLost',
  'scheduleBlocked',
  'scheduleSkipped',
  'scheduledRunFailed',
  'scheduledRunGivenUp',
]

export type MetricsObserver = Pick<Observer, 'event' | 'count' | 'measure' | 'snapshot'>

/** The observer behind `prometheus()`, on any clock: counters, histograms and gauges, and a count of warnings and errors. */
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
