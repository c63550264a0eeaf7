/**
 * Intrusion detection by threshold. Each refusal is an event, and ten for one caller within a minute raise an alert. Each node
 * counts separately, across all its services and gateway routes. No caller is blocked.
 */

import type { Events, HoldfastNode } from '../../../core/ports/node.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'

export type ReportRefusal = (refusal: Events['callerRefused'], reason?: string) => void

const alertThreshold = 10
const windowMs = 60_000
/** In each of two generations. A caller that was not refused during a whole generation is forgotten. */
const callersMax = 10_000
/** The console shows the newest alerts, for this long. */
const shown = { alertsMax: 20, forMs: 600_000 }

interface History {
  /** The monotonic times of the caller's latest refusals. */
  readonly timesMs: number[]
  alertedMs: number
}

const reporters = processWide(
  'refusals.reporters',
  () => new WeakMap<HoldfastNode, ReportRefusal>(),
)

export function getRefusalReporter(node: HoldfastNode): ReportRefusal {
  const report = reporters.get(node) ?? refusalReporter(node)
  reporters.set(node, report)
  return report
}

function refusalReporter({
  runtime: { clock },
  observer,
  emit,
  signal,
}: HoldfastNode): ReportRefusal {
  let young = new Map<string, History>()
  let old = new Map<string, History>()
  let alerts: readonly (Events['callerRefused'] & { readonly atMs: number })[] = []
  const withdraw = observer.snapshot('refused-callers', () =>
    alerts.filter(({ atMs }) => clock.wallMs() - atMs < shown.forMs),
  )
  signal.addEventListener('abort', withdraw, { once: true })

  function historyOf(caller: string): History {
    const history = young.get(caller) ?? old.get(caller) ?? { timesMs: [], alertedMs: -Infinity }
    if (young.size >= callersMax) [old, young] = [young, new Map()]
    young.set(caller, history)
    return history
  }

  return (refusal, reason) => {
    const { service, procedure, caller } = refusal
    observer.count('callsRefused', { service, procedure })
    observer.event('callerRefused', { ...refusal, ...(reason !== undefined && { reason }) })
    emit('callerRefused', refusal)
    const nowMs = clock.monotonicMs()
    const history = historyOf(caller)
    if (history.timesMs.push(nowMs) < alertThreshold) return
    const firstMs = history.timesMs.shift() ?? nowMs
    if (nowMs - firstMs > windowMs || nowMs - history.alertedMs < windowMs) return
    history.alertedMs = nowMs
    const others = alerts.filter((alert) => alert.caller !== caller)
    alerts = [{ ...refusal, atMs: clock.wallMs() }, ...others].slice(0, shown.alertsMax)
    observer.event('callerRefusedOften', { service, procedure, caller })
    emit('callerRefusedOften', refusal)
  }
}
