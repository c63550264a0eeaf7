/**
 * The supervisor heals the copies of workloads: it restarts, moves, replaces and quarantines them. One process of all decides,
 * and only that one hears the events.
 *
 * Promised: it gives no order while too many copies are sick, and it restarts no copy for answering that it is not ready. Not
 * promised: that nothing happens meanwhile. Agents still restart what exits, and the copies of dead agents are still replaced.
 */

import {
  requireGiven,
  requireInteger,
  requireList,
  requireNode,
  requireNumber,
  requireText,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Running } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { controller, defaultTtlMs, type Rounds, type Term } from '../workload/controller.ts'
import {
  type AgedReport,
  copiesById,
  type Plan,
  planAddress,
  reportReader,
} from '../workload/records.ts'
import { limits, type Specification } from '../workload/specification.ts'
import { requireWorkload, type Workload } from '../workload/workload.ts'
import { type CopyHistory, copyHistory } from './diagnosis.ts'
import { type Examined, remedyFor, withRemedies } from './remedies.ts'

export interface SupervisorOptions {
  readonly workloads: readonly Workload[]
  /** A copy with more restarts in `everyMs` is moved, and if its replacement has as many, quarantined. 0 to 1_000. */
  readonly restartsMax: number
  /** Also the shortest time over which a trend is seen. 1_000 to 86_400_000. */
  readonly everyMs: number
  /** If a larger share of all copies is sick, and more than one, it raises an alert and touches nothing. Default 0.5. */
  readonly sickShareMax?: number
}

/** The alert is cleared after so many rounds in a row with few enough sick. */
const calmRounds = 10

const supervisorNames = optionNames<SupervisorOptions>({
  workloads: true,
  restartsMax: true,
  everyMs: true,
  sickShareMax: true,
})

/** Runs from `node.start()` on. @param name 1 to 100 characters. */
export function supervisor(node: HoldfastNode, name: string, options: SupervisorOptions): Running {
  requireNode(node)
  requireText('name of the supervisor', name, 100)
  const of = `of the supervisor "${name}"`
  requireGiven(`options ${of}`, options)
  checkOptionNames(node, `the supervisor "${name}"`, options, supervisorNames)
  const { workloads, restartsMax, everyMs, sickShareMax = 0.5 } = options
  requireList(`workloads ${of}`, workloads, limits.workloadsMax)
  for (const [index, one] of workloads.entries())
    requireWorkload(`item ${index + 1} in workloads ${of}`, one)
  requireInteger(`restartsMax ${of}`, restartsMax, 0, 1_000)
  requireInteger(`everyMs ${of}`, everyMs, 1_000, 86_400_000)
  requireNumber(`sickShareMax ${of}`, sickShareMax, 0, 1)
  return node.part('supervisor', name, options, () => {
    const mayAct = panicThreshold(node, name, sickShareMax)
    return controller(node, {
      ...{ kind: 'supervisor', name, ttlMs: defaultTtlMs, everyMs: Math.min(2_000, everyMs / 30) },
      elected: (term) => rounds(node, term, options, mayAct),
    })
  })
}

type Threshold = (examined: readonly Examined[]) => boolean

function panicThreshold(node: HoldfastNode, supervisorName: string, above: number): Threshold {
  const name = `${supervisorName}/sick-copies`
  let roundsLeft = 0
  return (examined) => {
    const sick = examined.filter(({ isSick }) => isSick).length
    const value = sick / Math.max(1, examined.length)
    const wasCalm = roundsLeft === 0
    roundsLeft = sick > 1 && value > above ? calmRounds : Math.max(0, roundsLeft - 1)
    const isCalm = roundsLeft === 0
    if (isCalm !== wasCalm) {
      const event = isCalm ? 'alertCleared' : 'alertRaised'
      node.observer.event(event, { name, value, above })
      node.emit(event, { name, value })
    }
    return isCalm
  }
}

function rounds(
  node: HoldfastNode,
  { records, lease }: Term,
  options: SupervisorOptions,
  mayAct: Threshold,
): Rounds {
  const { clock } = node.runtime
  const names = new Set(options.workloads.map(({ name }) => name))
  const readReports = reportReader(records, clock)
  let histories = new Map<string, CopyHistory>()

  function examine(plan: Plan, reports: readonly AgedReport[]): Examined[] {
    const fresh = reports.filter(({ isStale }) => !isStale)
    const [reported, agents] = [copiesById(fresh), new Set(fresh.map(({ value }) => value.name))]
    const before = histories
    histories = new Map()
    const own = plan.copies.filter(({ workload, isLeaving }) => names.has(workload) && !isLeaving)
    return own.map((copy) => {
      const specification = plan.specifications[copy.revision] as Specification
      const history = before.get(copy.id) ?? copyHistory(specification, options)
      histories.set(copy.id, history)
      const report = reported.get(copy.id)
      if (report === undefined) return { copy, report, isSick: !agents.has(copy.agent) }
      return { copy, report, ...history.examine(clock.monotonicMs(), report) }
    })
  }

  async function round(): Promise<void> {
    const stored = await records.plan()
    if (stored === undefined) return
    const examined = examine(stored.value, await readReports())
    if (!mayAct(examined)) {
      for (const history of histories.values()) history.forgetRestarts()
      return
    }
    const remedies = examined.flatMap((one) => {
      const remedy = remedyFor(one, options.everyMs)
      return remedy === undefined ? [] : [{ ...one, ...remedy }]
    })
    if (remedies.length === 0 || !lease.isHeld()) return
    if (!(await records.put(planAddress, stored, withRemedies(stored.value, remedies)))) return
    for (const { event, copy, report, fault } of remedies) {
      const [name, reason, restarts] = [copy.workload, fault?.reason ?? '', report?.restarts ?? 0]
      node.observer.event(event, { name, copy: copy.id, agent: copy.agent, reason })
      if (event === 'workloadQuarantined') node.emit(event, { name, restarts })
      if (event === 'failurePredicted') node.emit(event, { process: copy.id, reason })
    }
  }
  return { round }
}
