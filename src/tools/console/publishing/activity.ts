/**
 * Sliding-window statistics of a process's incoming and outgoing calls and messages. The window advances only when it is read,
 * so calls need no clock reading and an idle process needs no timer.
 */
import type { Observer } from '../../../core/observability/observer.ts'
import {
  addSample,
  countCall,
  quantileMs,
  type Sample,
} from '../../../features/services/rollout/call-samples.ts'
import type { Activity, CallSummary } from './sections.ts'

interface CallStats extends Sample {
  totalMs: number
}

interface Slot {
  readonly sinceMs: number
  readonly served: Map<string, CallStats>
  readonly made: Map<string, CallStats>
  readonly routed: Map<string, CallStats>
  readonly sent: Map<string, number>
  readonly handled: Map<string, number>
}

const slotMs = 5_000
const windowMs = 20_000

/** Keys are names of services, queues and groups, of which a node has at most 1,000 each. */
export function trackActivity(
  nowMs: () => number,
): Pick<Observer, 'count' | 'measure'> & { read(): Activity } {
  let current = emptySlot(nowMs())
  let slots = [current]
  return {
    count(name, labels, by = 1) {
      if (name === 'queueSent') add(current.sent, labels?.queue, by)
      else if (name === 'queueHandled') add(current.handled, labels?.queue, by)
      else if (name === 'topicHandled') add(current.handled, labels?.group, by)
      else if (name === 'rpcCallsFailed') getStats(current.served, labels?.service).errors += by
    },
    measure(name, durationMs, labels) {
      let calls: CallStats
      if (name === 'rpcServedMs') calls = getStats(current.served, labels?.service)
      else if (name === 'rpcCallMs') calls = getStats(current.made, labels?.service)
      else if (name === 'gatewayResponseMs') calls = getStats(current.routed, labels?.route)
      else return
      // The failures of served calls are counted above.
      countCall(calls, name === 'rpcCallMs' && labels?.outcome !== 'ok', durationMs)
      calls.totalMs += durationMs
    },
    read() {
      const atMs = nowMs()
      if (atMs - current.sinceMs >= slotMs) {
        const next = emptySlot(atMs)
        // An idle service stays listed.
        for (const side of ['served', 'made'] as const) {
          for (const name of current[side].keys()) getStats(next[side], name)
        }
        current = next
        slots.push(next)
      }
      slots = slots.filter(({ sinceMs }) => atMs - sinceMs <= windowMs)
      const seconds = Math.max(1, (atMs - (slots[0]?.sinceMs ?? atMs)) / 1_000)
      const routed = summarizeCalls(
        slots.flatMap(({ routed }) => [...routed]),
        seconds,
      )
      return {
        ...(routed.length > 0 && { routed }),
        served: summarizeCalls(
          slots.flatMap(({ served }) => [...served]),
          seconds,
        ),
        made: summarizeCalls(
          slots.flatMap(({ made }) => [...made]),
          seconds,
        ),
        sent: computeRates(
          slots.flatMap(({ sent }) => [...sent]),
          seconds,
        ),
        handled: computeRates(
          slots.flatMap(({ handled }) => [...handled]),
          seconds,
        ),
      }
    },
  }
}

function emptySlot(sinceMs: number): Slot {
  return {
    sinceMs,
    served: new Map(),
    made: new Map(),
    routed: new Map(),
    sent: new Map(),
    handled: new Map(),
  }
}

function add(counts: Map<string, number>, name: string | undefined, by: number): void {
  if (name !== undefined) counts.set(name, (counts.get(name) ?? 0) + by)
}

function getStats(byService: Map<string, CallStats>, service = ''): CallStats {
  let calls = byService.get(service)
  if (calls === undefined) {
    calls = { calls: 0, errors: 0, buckets: {}, totalMs: 0 }
    byService.set(service, calls)
  }
  return calls
}

const round = (value: number): number => Math.round(value * 100) / 100

function summarizeCalls(samples: readonly [string, CallStats][], seconds: number): CallSummary[] {
  const sums = new Map<string, CallStats>()
  for (const [service, sample] of samples) {
    const sum = getStats(sums, service)
    addSample(sum, sample)
    sum.totalMs += sample.totalMs
  }
  return [...sums].map(([service, sum]) => ({
    service,
    calls: sum.calls,
    errors: sum.errors,
    perSecond: round(sum.calls / seconds),
    totalMs: round(sum.totalMs),
    p50Ms: round(quantileMs(sum, 0.5)),
    p99Ms: round(quantileMs(sum, 0.99)),
  }))
}

function computeRates(samples: readonly [string, number][], seconds: number): Activity['sent'] {
  const sums = new Map<string, number>()
  for (const [name, count] of samples) add(sums, name, count)
  return [...sums].map(([name, count]) => [name, round(count / seconds)])
}
