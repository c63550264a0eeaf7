/**
 * The table of metrics, alerts and profiles, for `public-api.ts`.
 */
import { Registry } from 'prom-client'
import {
  alert,
  allowInspector,
  burnRate,
  eventCount,
  metric,
  profile,
  prometheus,
} from '../../src/api/observability.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { notYet, only, optional, options, signal, text } from './places.ts'
import { type Made, name, named, row, work } from './public-api.ts'

export function ofMetrics(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const own = metric(node, 'own')
  const day = only(86_400_000)
  const calls = {
    prometheus: row(prometheus, () => [
      named(() => new Registry()),
      options({
        seriesMax: optional(only(5)),
        buckets: options({}),
        traceId: optional(only(work)),
      }),
    ]),
    metric: row(metric, () => [only(node), text()]),
    'metric().add': row(own.add, () => [only(1), options({})]),
    'metric().record': row(own.record, () => [only(1), options({})]),
    alert: row(alert, () => [
      only(node),
      name(),
      options({
        when: only(work),
        above: { good: 5, legal: ['-1'] },
        forMs: day,
        clearAt: optional({ good: -2, legal: ['-1'] }),
        clearForMs: optional(day),
        everyMs: optional(day),
        notify: optional(only(undefined)),
      }),
    ]),
    eventCount: row(eventCount, () => [only(node), text(), options({ windowMs: day })]),
    burnRate: row(burnRate, () => [
      only(node),
      options({ read: only(work), failureShareMax: only(0.01), windowMs: day }),
    ]),
    // A simulated process has no profiler. The live tests make the legal calls.
    profile: row(profile, () => [
      only(node),
      notYet(text()),
      options({ kind: only('cpu'), forMs: notYet(optional(only(10))), signal: notYet(signal) }),
    ]),
    allowInspector: row(allowInspector, () => [only(node)]),
  }
  return { calls, objects: { 'metric()': own } }
}
