/**
 * The supervisor restarts, moves, replaces and quarantines replicas. One elected process decides, and only that process emits
 * the events.
 *
 * While too many replicas are unhealthy, it moves none and restarts one at a time. It never restarts a replica for reporting
 * that it is not ready. Agents still restart processes that exit, and the scheduler still replaces the replicas of crashed agents.
 */

import {
  requireInteger,
  requireList,
  requireNode,
  requireNumber,
  requireObject,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Running } from '../../../core/ports/node.ts'
import {
  createController,
  defaultTtlMs,
  type Reconciler,
  type Term,
} from '../workload/controller.ts'
import {
  type AgedReport,
  createReportReader,
  type Plan,
  planAddress,
  replicasById,
} from '../workload/records.ts'
import { limits, type Specification } from '../workload/specification.ts'
import { requireWorkload, type Workload } from '../workload/workload.ts'
import { createReplicaHistory, type ReplicaHistory } from './diagnosis.ts'
import { applyRemedies, chooseRemedies, type DiagnosedReplica } from './remedies.ts'

export interface SupervisorOptions {
  /** The workloads to supervise. Range: 1 to 100. */
  readonly workloads: readonly Workload[]
  /**
   * A replica with more restarts within `everyMs` is moved. If its replacement does the same, that one is quarantined.
   * Range: 0 to 1_000.
   */
  readonly restartsMax: number
  /**
   * The window in which restarts are counted, how long a replica may stay above `needs.memoryMb`, and the shortest period
   * over which a trend is detected. Range: 1_000 to 86_400_000.
   */
  readonly everyMs: number
  /**
   * If a larger share of the replicas is unhealthy, and more than one, the supervisor raises an alert, restarts hung
   * replicas one at a time, and moves or quarantines none. Range: 0 to 1.
   * @defaultValue 0.5
   */
  readonly sickShareMax?: number
}

/** The alert clears after this many consecutive rounds below the threshold. */
const stableRounds = 10

const supervisorNames = optionNames<SupervisorOptions>({
  workloads: true,
  restartsMax: true,
  everyMs: true,
  sickShareMax: true,
})

/**
 * Restarts, moves and quarantines unhealthy replicas. It runs after `node.start()`, in one process at a time.
 *
 * While more than `sickShareMax` of the replicas are unhealthy, it restarts hung ones one at a time, and moves none.
 * @param name 1 to 100 characters.
 *
 * @example
 * const web = workload(node, 'web', { command: ['node', 'web.js'], copies: 2, needs: { cpu: 0.5 } })
 * supervisor(node, 'shop', { workloads: [web], restartsMax: 5, everyMs: 60_000 })
 */
export function supervisor(node: HoldfastNode, name: string, options: SupervisorOptions): Running {
  requireNode(node)
  requireText('name of the supervisor', name, 100)
  const of = `of the supervisor "${name}"`
  requireObject(`options ${of}`, options, ['workloads', 'restartsMax', 'everyMs'])
  checkOptionNames(node, `the supervisor "${name}"`, options, supervisorNames)
  const { workloads, restartsMax, everyMs, sickShareMax = 0.5 } = options
  requireList(`workloads ${of}`, workloads, limits.workloadsMax)
  for (const [index, workload] of workloads.entries())
    requireWorkload(`item ${index + 1} in workloads ${of}`, workload)
  requireInteger(`restartsMax ${of}`, restartsMax, 0, 1_000)
  requireInteger(`everyMs ${of}`, everyMs, 1_000, 86_400_000)
  requireNumber(`sickShareMax ${of}`, sickShareMax, 0, 1)
  return node.part('supervisor', name, options, () => {
    const isBelowThreshold = createPanicThreshold(node, name, sickShareMax)
    return createController(node, {
      kind: 'supervisor',
      name,
      ttlMs: defaultTtlMs,
      everyMs: Math.min(2_000, everyMs / 30),
      onElected: (term) => createReconciler(node, term, options, isBelowThreshold),
    })
  })
}

type Threshold = (diagnosed: readonly DiagnosedReplica[]) => boolean

function createPanicThreshold(
  node: HoldfastNode,
  supervisorName: string,
  above: number,
): Threshold {
  const name = `${supervisorName}/sick-copies`
  let roundsLeft = 0
  return (diagnosed) => {
    const unhealthy = diagnosed.filter(({ isUnhealthy }) => isUnhealthy).length
    const value = unhealthy / Math.max(1, diagnosed.length)
    const wasStable = roundsLeft === 0
    roundsLeft = unhealthy > 1 && value > above ? stableRounds : Math.max(0, roundsLeft - 1)
    const isStable = roundsLeft === 0
    if (isStable !== wasStable) {
      const event = isStable ? 'alertCleared' : 'alertRaised'
      node.observer.event(event, { name, value, above })
      node.emit(event, { name, value })
    }
    return isStable
  }
}

function createReconciler(
  node: HoldfastNode,
  { records, lease }: Term,
  options: SupervisorOptions,
  isBelowThreshold: Threshold,
): Reconciler {
  const { clock } = node.runtime
  const names = new Set(options.workloads.map(({ name }) => name))
  const readReports = createReportReader(records, clock)
  let histories = new Map<string, ReplicaHistory>()

  function diagnoseReplicas(plan: Plan, reports: readonly AgedReport[]): DiagnosedReplica[] {
    const fresh = reports.filter(({ isStale }) => !isStale)
    const reported = replicasById(fresh)
    const agents = new Set(fresh.map(({ value }) => value.name))
    const before = histories
    histories = new Map()
    const supervised = plan.copies.filter(
      ({ workload, isLeaving }) => names.has(workload) && !isLeaving,
    )
    return supervised.map((copy) => {
      const specification = plan.specifications[copy.revision] as Specification
      const history = before.get(copy.id) ?? createReplicaHistory(specification, options)
      histories.set(copy.id, history)
      const report = reported.get(copy.id)
      if (report === undefined) return { copy, report, isUnhealthy: !agents.has(copy.agent) }
      return { copy, report, ...history.diagnose(clock.monotonicMs(), report) }
    })
  }

  async function reconcile(): Promise<void> {
    const stored = await records.plan()
    if (stored === undefined) return
    const diagnosed = diagnoseReplicas(stored.value, await readReports())
    const isFaultShared = !isBelowThreshold(diagnosed)
    if (isFaultShared) for (const history of histories.values()) history.forgetRestarts()
    const remedies = chooseRemedies(diagnosed, options.everyMs, isFaultShared)
    if (remedies.length === 0 || !lease.isHeld()) return
    if (!(await records.put(planAddress, stored, applyRemedies(stored.value, remedies)))) return
    for (const { event, copy, report, fault } of remedies) {
      const name = copy.workload
      const reason = fault?.reason ?? ''
      const restarts = report?.restarts ?? 0
      node.observer.event(event, { name, copy: copy.id, agent: copy.agent, reason })
      if (event === 'workloadQuarantined') node.emit(event, { name, restarts })
      if (event === 'failurePredicted') node.emit(event, { process: copy.id, reason })
    }
  }
  return { reconcile }
}
