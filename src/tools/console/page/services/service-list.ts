/**
 * Builds the service graph from the activity of all processes. A slow service that spends most of its time calling another
 * slow service is marked as waiting, so that the root cause comes first.
 *
 * A service's self time is estimated per call as handler time minus outgoing call time. Concurrent calls, and calls outside
 * handlers, make the estimate too low.
 */
import type { Activity, CallSummary, NodeInfo } from '../../publishing/sections.ts'
import { groupBy, memoizeByView, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { formatDuration } from '../parts/quantity.tsx'
import { byName } from '../parts/rows.tsx'

export interface Instance extends CallSummary, Partial<NodeInfo> {
  readonly instance: string
  readonly old: boolean
  /** The calls of its process. They cannot be told apart by the service that made them. */
  readonly made: readonly CallSummary[]
  /** Whether those calls are drawn from this service. That is so for one service of each process. */
  readonly isCaller: boolean
}

/** `service` is the one that is called. */
export interface Edge extends CallSummary {
  readonly from: string
}

/** Quantiles are those of its slowest instance. */
export interface Service extends CallSummary {
  /** The slowest first. */
  readonly instances: readonly Instance[]
  readonly outgoing: readonly Edge[]
  readonly incoming: readonly Edge[]
  readonly ownMs: number
  readonly state: 'slow' | 'failing' | 'waits' | 'well' | 'silent'
  readonly waitsFor: string | undefined
}

export const slowMedianMs = 250
export const slowTailMs = 1_000
const failingShare = 0.1
const callsMin = 5
const ranks = ['slow', 'failing', 'silent', 'waits', 'well']

/** Requires a minimum number of calls, so that one outlier does not count. */
export function isSlow({ calls, p50Ms, p99Ms }: CallSummary): boolean {
  return (calls >= callsMin && p50Ms >= slowMedianMs) || (calls >= 100 && p99Ms >= slowTailMs)
}

export const isUnhealthy = ({ state }: Service): boolean => state === 'slow' || state === 'failing'

export const selectServices: (view: ConsoleView) => readonly Service[] = memoizeByView((view) => {
  const instances = groupBy(listInstances(view), ({ service }) => service)
  const edges = [...instances].flatMap(([from, own]) =>
    buildEdges(
      from,
      own.filter(({ isCaller }) => isCaller),
    ),
  )
  const outgoing = groupBy(edges, ({ from }) => from)
  const incoming = groupBy(edges, ({ service }) => service)
  return [...new Set([...instances.keys(), ...incoming.keys()])]
    .map((name) => buildService(name, instances.get(name), outgoing.get(name), incoming.get(name)))
    .sort(
      (a, b) =>
        ranks.indexOf(a.state) - ranks.indexOf(b.state) ||
        (isUnhealthy(a) ? b.ownMs - a.ownMs : 0) ||
        byName(a.service, b.service),
    )
})

function buildEdges(from: string, instances: readonly Instance[]): Edge[] {
  const made = groupBy(
    instances.flatMap(({ made }) => made),
    ({ service }) => service,
  )
  return [...made].map(([service, summaries]) => ({ from, ...mergeCalls(service, summaries) }))
}

/**
 * A process counts for each service that it serves. Its calls go out under its only service, or else under its own name.
 * A silent one has no figures.
 */
function listInstances(view: ConsoleView): readonly Instance[] {
  const activities = new Map(
    readSections<Activity>(view, 'activity').map((item) => [item.instance, item]),
  )
  const facts = new Map(
    readSections<NodeInfo>(view, 'node').map((item) => [item.instance, item.part]),
  )
  return view.processes.flatMap(({ instance, service }) => {
    const { part, old = true } = activities.get(instance) ?? {}
    const { served = [], made = [] } = part ?? {}
    const caller = served.length === 1 ? served[0]?.service : service
    // A process that calls under a name which it does not serve gets a row without figures, from which its calls are drawn.
    const isUnlisted = served.every((item) => item.service !== caller)
    const callerOnly =
      isUnlisted && (served.length === 0 || made.length > 0) ? [mergeCalls(service, [])] : []
    return [...served, ...callerOnly].map((figures) => ({
      isCaller: figures.service === caller,
      ...(old ? mergeCalls(figures.service, []) : figures),
      ...facts.get(instance),
      instance,
      old,
      made: old ? [] : made.filter((item) => item.service !== figures.service),
    }))
  })
}

function buildService(
  name: string,
  instances: Instance[] = [],
  outgoing: Edge[] = [],
  incoming: Edge[] = [],
): Service {
  // If a service's processes publish nothing, its callers' measurements are used.
  const figures = mergeCalls(name, instances.length > 0 ? instances : incoming)
  const { calls, errors, totalMs } = figures
  // Whether it waits is decided by all calls of its processes.
  const made = buildEdges(name, instances)
  const slowCalls = made.filter(isSlow).sort((a, b) => b.totalMs - a.totalMs)
  const isLate = instances.some(isSlow) || incoming.some(isSlow)
  const isMostlyInSlowCalls = mergeCalls(name, slowCalls).totalMs >= totalMs / 2
  const waits = (isLate || calls === 0) && isMostlyInSlowCalls
  const waitsFor = waits ? slowCalls[0]?.service : undefined
  function stateOf(): Service['state'] {
    if (instances.length > 0 && instances.every(({ old }) => old)) return 'silent'
    if (waitsFor !== undefined) return 'waits'
    if (isLate) return 'slow'
    const hasManyErrors = errors >= Math.max(callsMin, calls * failingShare)
    return instances.length > 0 && hasManyErrors ? 'failing' : 'well'
  }
  return {
    ...figures,
    instances: instances.sort(
      (a, b) => Number(isSlow(b)) - Number(isSlow(a)) || byName(a.instance, b.instance),
    ),
    outgoing,
    incoming,
    ownMs: Math.max(0, totalMs - mergeCalls(name, made).totalMs) / Math.max(1, calls),
    state: stateOf(),
    waitsFor,
  }
}

export function mergeCalls(service: string, summaries: readonly CallSummary[]): CallSummary {
  type Field = Exclude<keyof CallSummary, 'service'>
  const sum = (field: Field) => summaries.reduce((total, summary) => total + summary[field], 0)
  const max = (field: Field) => Math.max(0, ...summaries.map((summary) => summary[field]))
  return {
    service,
    calls: sum('calls'),
    errors: sum('errors'),
    perSecond: sum('perSecond'),
    totalMs: sum('totalMs'),
    p50Ms: max('p50Ms'),
    p99Ms: max('p99Ms'),
  }
}

/** The release is named if exactly its instances are slow, and others have had enough calls to tell. */
export function titleOf({ service, state, waitsFor, instances }: Service): string {
  if (state === 'well') return service
  if (state === 'waits') return `${service} waits for ${waitsFor}`
  if (state !== 'slow') return `${service} is ${state}`
  const release = instances.find(isSlow)?.release
  const called = instances.filter(({ calls }) => calls >= callsMin)
  const isRelease =
    !called.every(isSlow) && called.every((item) => isSlow(item) === (item.release === release))
  return `${service} is slow${release !== undefined && isRelease ? ` in release ${release}` : ''}`
}

export function describeProblem({
  state,
  instances,
  incoming,
  errors,
  calls,
  service,
  ownMs,
}: Service): string {
  if (state === 'failing') return `Its handlers threw in ${errors} of the last ${calls} calls.`
  const slow = instances.find(isSlow)
  if (slow !== undefined) {
    return `${slow.instance} takes ${formatDuration(slow.p50Ms)} at the median and ${formatDuration(slow.p99Ms)} at p99. The service itself takes ${formatDuration(ownMs)} on average.`
  }
  const before =
    instances.length > 0 ? ' Its handlers are faster: the time passes before they begin.' : ''
  return `Its callers wait ${formatDuration(mergeCalls(service, incoming).p99Ms)} at p99.${before}`
}
