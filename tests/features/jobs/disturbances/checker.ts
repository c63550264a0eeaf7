/**
 * Decides whether a history is correct. It compares positions in the history, and asks for no speed.
 *
 * A disturbance excuses only what no implementation could prevent, and only until the system has recovered from it.
 */
import { isDeepStrictEqual } from 'node:util'
import { type Disturbance, type OfType, ofType, type Recorded } from './history.ts'

/** A statement can fail, or its reply can be lost. */
const outages: readonly Disturbance[] = ['table-lock', 'killed-connections', 'failover']
const deploys: readonly Disturbance[] = ['rolling-deploy', 'code-deploy', 'upgrade']
/** A longer outage can end a lease. A table lock always is longer, and the others only on an overloaded machine. */
const shortOutageMs = 4_000

interface Period {
  readonly kind: Disturbance
  readonly from: number
  readonly lifted: number
  readonly to: number
}

/** A submitted job or run. Numbers are positions in the history. */
interface Work {
  readonly submitted: OfType<'submitted'>
  readonly ended: OfType<'ended'> | undefined
  readonly hasStarted: boolean
  readonly from: number
  readonly to: number
}

export interface Index {
  readonly events: readonly Recorded[]
  readonly work: ReadonlyMap<string, Work>
  readonly periods: readonly Period[]
  /** Whether a disturbance of one of these kinds overlaps these positions. */
  overlaps(kinds: readonly Disturbance[], from: number, to: number): boolean
  /** Whether an outage that can end a lease overlaps these positions. */
  hasLongOutage(from: number, to: number): boolean
  /** Whether a process, or the named one, was killed between these positions. */
  hasCrash(from: number, to: number, process?: string): boolean
}

const timeAt = (events: readonly Recorded[], position: number): number =>
  events[position]?.atMs ?? Number.POSITIVE_INFINITY

function indexOf(events: readonly Recorded[]): Index {
  const next = (from: number, type: Recorded['type']): number => {
    let at = from
    while (at < events.length && events[at]?.type !== type) at++
    return at
  }
  const periods = events.flatMap((event, from) =>
    event.type === 'disturbed'
      ? [{ kind: event.kind, from, lifted: next(from, 'lifted'), to: next(from, 'recovered') }]
      : [],
  )
  const positions = new Map(events.map((event, position) => [event, position]))
  const ends = new Map(ofType(events, 'ended').map((event) => [event.id, event]))
  const storedIds = new Map(ofType(events, 'begun').map(({ id, storedId }) => [id, storedId]))
  const started = new Set(ofType(events, 'started').map(({ id }) => id))
  const work = new Map<string, Work>()
  for (const submitted of ofType(events, 'submitted')) {
    const { id } = submitted
    const ended = ends.get(id)
    work.set(id, {
      submitted,
      ended,
      hasStarted: started.has(storedIds.get(id) ?? id),
      from: positions.get(submitted) ?? 0,
      to: (ended && positions.get(ended)) ?? events.length,
    })
  }
  const longOutages = periods.filter(
    ({ kind, from, lifted }) =>
      kind === 'table-lock' ||
      (outages.includes(kind) && timeAt(events, lifted) - timeAt(events, from) > shortOutageMs),
  )
  const crashes = ofType(events, 'exited').filter(({ how }) => how === 'killed')
  return {
    events,
    work,
    periods,
    overlaps: (kinds, from, to) =>
      periods.some((period) => kinds.includes(period.kind) && period.from < to && from < period.to),
    hasLongOutage: (from, to) => longOutages.some((period) => period.from < to && from < period.to),
    hasCrash: (from, to, process) =>
      crashes.some((crash) => {
        const at = positions.get(crash) ?? -1
        return from < at && at < to && (process ?? crash.process) === crash.process
      }),
  }
}

const describe = ({ submitted, ended }: Work): string =>
  `${submitted.id} ${ended === undefined ? 'never ended' : `is ${ended.status}`}${ended?.error ? `: ${ended.error}` : ''}`

const healthy = ({ work }: Index): Work[] =>
  [...work.values()].filter(({ submitted: { role } }) =>
    [undefined, 'probe', 'locked', 'neighbour'].includes(role),
  )

/** A job with one attempt fails if its handler may have been called, and the result could not be stored. */
const mayFail = (index: Index, { submitted, hasStarted, from, to }: Work): boolean =>
  submitted.hasOneAttempt === true &&
  (index.hasCrash(from, to) || (hasStarted && index.hasLongOutage(from, to)))

const failures = (index: Index): Work[] =>
  healthy(index).filter(
    (work) =>
      work.ended !== undefined && work.ended.status !== 'completed' && !mayFail(index, work),
  )

const isNeighbour = ({ submitted }: Work): boolean => submitted.role === 'neighbour'

function wrongEnds(index: Index): string[] {
  return healthy(index).flatMap((work) => {
    const { submitted, ended, hasStarted } = work
    if (ended === undefined) return [describe(work)]
    if (ended.status !== 'completed') return []
    if (!hasStarted) return [`${submitted.id} completed without running`]
    return 'result' in submitted && !isDeepStrictEqual(ended.result, submitted.result)
      ? [`${submitted.id} has the result ${JSON.stringify(ended.result)}`]
      : []
  })
}

function unreportedCauses({ events, work }: Index): string[] {
  const rejections = ofType(events, 'call-failed')
  return [...work.values()].flatMap((one) => {
    const { id, role, reason = '' } = one.submitted
    if (role === 'refused-input') {
      const rejection = rejections.find((event) => event.id === id)
      return rejection?.error.includes(reason) && rejection.outcome !== 'unknown'
        ? []
        : [`the begin of ${id} gave ${JSON.stringify(rejection ?? 'no error')}`]
    }
    if (role !== 'poison' && role !== 'refused-result') return []
    return one.ended?.status === 'failed' && one.ended.error?.includes(reason)
      ? []
      : [describe(one)]
  })
}

function blockedWork({ events, work, periods }: Index): string[] {
  return [...work.values()]
    .flatMap(({ submitted, from, to }) => {
      const period = periods.find((one) => one.from < from && from < one.lifted)
      return submitted.role === 'probe' && period !== undefined && to >= period.lifted
        ? [`${submitted.id} had not ended when ${period.kind} was lifted`]
        : []
    })
    .concat(blockedSchedules(events, periods))
}

/** Schedules that catch up count as probes: each must run a time that fell due during the disturbance. */
function blockedSchedules(events: readonly Recorded[], periods: readonly Period[]): string[] {
  const schedules = ofType(events, 'schedule').filter(({ catchesUp }) => catchesUp)
  return periods.flatMap(({ kind, from, lifted }) => {
    const during = events.slice(from, lifted)
    const probe = ofType(during, 'submitted').find(({ role }) => role === 'probe')
    if (probe === undefined) return []
    const ran = ofType(during, 'due').filter(({ dueMs }) => dueMs > probe.atMs)
    return schedules
      .filter(({ schedule }) => !ran.some((event) => event.schedule === schedule))
      .map(({ schedule }) => `the schedule ${schedule} stood still during ${kind}`)
  })
}

function failedCalls(index: Index): string[] {
  return index.events.flatMap((event, at) => {
    if (event.type !== 'call-failed') return []
    const role = index.work.get(event.id)?.submitted.role
    const isExcused =
      role === 'refused-input' ||
      (role === 'locked' && event.outcome === 'not-applied') ||
      index.overlaps(outages, at, at)
    return isExcused ? [] : [`${event.id} (${event.outcome}): ${event.error}`]
  })
}

export const keyOf = ({ id, step }: { id: string; step?: string }): string =>
  step === undefined ? id : `${step} of ${id}`

function repeatedSteps({ events }: Index): string[] {
  const resolved = new Set<string>()
  return events.flatMap((event) => {
    if (event.type === 'step-resolved') resolved.add(keyOf(event))
    return event.type === 'started' && resolved.has(keyOf(event)) ? [keyOf(event)] : []
  })
}

/** A handler or step runs again only after it threw, or if its lease could not be kept. */
export function needlessRepeats(index: Index): string[] {
  const latest = new Map<string, { from: number; process: string; how?: string }>()
  return index.events.flatMap((event, at) => {
    if (event.type !== 'started' && event.type !== 'finished') return []
    const previous = latest.get(keyOf(event))
    if (event.type === 'finished') {
      if (previous?.process === event.process) previous.how = event.how
      return []
    }
    latest.set(keyOf(event), { from: at, process: event.process })
    if (previous === undefined) return []
    const { from, process, how } = previous
    const isExcused =
      how === 'threw' ||
      (how === 'aborted' && index.overlaps(deploys, from, at)) ||
      index.hasCrash(from, at, process) ||
      index.hasLongOutage(from, at) ||
      ['locked', 'refused-result'].includes(index.work.get(event.id)?.submitted.role ?? '')
    return isExcused ? [] : [`${keyOf(event)} ran in ${process}, and again in ${event.process}`]
  })
}

function lostDueTimes({ events, periods }: Index): string[] {
  const interruptions = periods.filter(({ kind }) => [...outages, 'poison-job'].includes(kind))
  return ofType(events, 'schedule').flatMap(({ schedule, everyMs, catchesUp, fromMs, toMs }) => {
    const ran = new Set(
      ofType(events, 'due').flatMap((event) => (event.schedule === schedule ? [event.dueMs] : [])),
    )
    const lost: string[] = []
    for (let dueMs = Math.ceil(fromMs / everyMs) * everyMs; dueMs <= toMs; dueMs += everyMs) {
      const isInterrupted = interruptions.some(
        ({ from, to }) => timeAt(events, from) < dueMs + everyMs && dueMs < timeAt(events, to),
      )
      if (ran.has(dueMs) || (isInterrupted && !catchesUp)) continue
      lost.push(`${schedule} at ${new Date(dueMs).toISOString()}`)
    }
    return lost
  })
}

/** One sample may be too high, because a server notices a closed connection a moment after its replacement. */
function excessConnections({ events }: Index): string[] {
  const samples = ofType(events, 'connections')
  const isOver = samples.map(({ count, max }) => count > max)
  const excess = samples.filter((_, at) => isOver[at] && isOver[at - 1])
  const [worst] = excess.sort((a, b) => b.count - a.count)
  return worst === undefined ? [] : [`${worst.count} connections, of at most ${worst.max}`]
}

const rules = {
  'no job fails unrun': (index) =>
    failures(index)
      .filter((work) => !isNeighbour(work) && !work.hasStarted)
      .map(describe),
  'neighbours of a poison job do not fail': (index) =>
    failures(index).filter(isNeighbour).map(describe),
  'healthy work does not fail': (index) =>
    failures(index)
      .filter((work) => !isNeighbour(work) && work.hasStarted)
      .map(describe),
  'all work ends, with its result': wrongEnds,
  'a poison job or refused value fails, with the reason': unreportedCauses,
  'a rolled-back job does not run': ({ work }) =>
    [...work.values()]
      .filter(({ submitted, hasStarted }) => submitted.role === 'rolled-back' && hasStarted)
      .map(({ submitted }) => submitted.id),
  'unrelated work goes on': blockedWork,
  'unrelated calls do not fail': failedCalls,
  'a finished step is not repeated': repeatedSteps,
  'unrelated work does not run twice': needlessRepeats,
  'no due time is lost': lostDueTimes,
  'connections stay bounded': excessConnections,
  'no process fails': ({ events }) =>
    ofType(events, 'exited')
      .filter(({ how }) => how === 'failed')
      .map(({ process, output }) => `${process}: ${output}`),
} satisfies Record<string, (index: Index) => string[]>

export type Rule = keyof typeof rules

const examplesMax = 5

/** @returns the rules that the history breaks, each with its first examples. */
export function check(
  events: readonly Recorded[],
  moreRules: Record<string, (index: Index) => string[]> = {},
): Partial<Record<Rule, string[]>> {
  const index = indexOf(events)
  return Object.fromEntries(
    Object.entries({ ...rules, ...moreRules }).flatMap(([rule, violationsOf]) => {
      const found = violationsOf(index)
      const rest = found.length > examplesMax ? [`and ${found.length - examplesMax} more`] : []
      return found.length === 0 ? [] : [[rule, [...found.slice(0, examplesMax), ...rest]]]
    }),
  )
}
