/**
 * The autoscaler sets the replica count of a workload to the largest need of its loads, and reports the reason for each
 * change. One elected process decides.
 *
 * It does not guarantee that the agents have capacity, or that a target is met while new replicas start.
 */

import { type ErrorFields, errorFields } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireList,
  requireNode,
  requireNumber,
  requireObject,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Running } from '../../../core/ports/node.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import {
  createController,
  defaultTtlMs,
  type Reconciler,
  type Term,
} from '../workload/controller.ts'
import { createReportReader, replicasById } from '../workload/records.ts'
import { limits } from '../workload/specification.ts'
import { requireWorkload, type Workload } from '../workload/workload.ts'
import type { Load, MeasuredLoad, Meter, ReplicaNeed, WorkloadState } from './loads.ts'
import { type Bounds, createStabilizer, missedRoundsMax } from './stabilization.ts'

export interface AutoscalerOptions {
  /** The workload to scale. It can have only one autoscaler. */
  readonly workload: Workload
  /** The fewest replicas. If they form a quorum, use at least its size. Range: 0 to 1_000; at least 1 with only `cpuLoad`. */
  readonly copiesMin: number
  /** The most replicas. Range: `copiesMin` (at least 1) to 1_000. */
  readonly copiesMax: number
  /** The loads to follow. The one that needs the most replicas decides. Range: 1 to 10. */
  readonly target: readonly Load[]
  /**
   * The interval between measurements, and the timeout of each. Range: 10 to 600_000.
   * @defaultValue 5_000
   */
  readonly everyMs?: number
  /**
   * The workload shrinks only to the largest need within this window. A longer window costs replicas; a shorter one flaps.
   * Range: twice `everyMs` to 3_600_000.
   * @defaultValue 300_000
   */
  readonly stabilizationMs?: number
}

interface Settings extends Bounds {
  readonly name: string
  readonly workload: string
  readonly everyMs: number
  readonly loads: readonly MeasuredLoad[]
}

interface Measurement {
  readonly need?: ReplicaNeed | undefined
  readonly failure?: Partial<ErrorFields>
}

const autoscalerNames = optionNames<AutoscalerOptions>(
  {
    workload: true,
    copiesMin: true,
    copiesMax: true,
    target: true,
    everyMs: true,
    stabilizationMs: true,
  },
  { min: 'copiesMin', max: 'copiesMax', minReplicas: 'copiesMin', maxReplicas: 'copiesMax' },
)

/**
 * Scales a workload to the largest need of its loads. It runs after `node.start()`, in one process at a time.
 *
 * It stays within its bounds, and does not scale down while a load has no measurement.
 * @param name 1 to 100 characters.
 *
 * @example
 * const web = workload(node, 'web', { command: ['node', 'web.js'], copies: 2, needs: { cpu: 0.5 } })
 * autoscaler(node, 'web', { workload: web, copiesMin: 2, copiesMax: 20, target: [cpuLoad({ share: 0.7 })] })
 */
export function autoscaler(node: HoldfastNode, name: string, options: AutoscalerOptions): Running {
  requireNode(node)
  requireText('name of the autoscaler', name, 100)
  const of = `of the autoscaler "${name}"`
  requireObject(`options ${of}`, options, ['workload', 'copiesMin', 'copiesMax', 'target'])
  const { copiesMin, copiesMax, everyMs = 5_000, stabilizationMs = 300_000 } = options
  const shared = requireWorkload(`workload ${of}`, options.workload)
  const workload = options.workload.name
  const loads = validateLoads(`target ${of}`, options.target)
  checkOptionNames(node, `the autoscaler "${name}"`, options, autoscalerNames)
  const fewest = loads.every(({ isOfCopies }) => isOfCopies) ? 1 : 0
  requireInteger(`copiesMin ${of}`, copiesMin, fewest, limits.copiesMax)
  requireInteger(`copiesMax ${of}`, copiesMax, Math.max(1, copiesMin), limits.copiesMax)
  requireInteger(`everyMs ${of}`, everyMs, 10, 600_000)
  requireInteger(`stabilizationMs ${of}`, stabilizationMs, 2 * everyMs, 3_600_000)
  if (loads.some(({ isOfCopies }) => isOfCopies)) {
    requireNumber(
      `for cpuLoad, needs.cpu of the workload "${workload}"`,
      shared.specification.needs.cpu,
      0.001,
      10_000,
    )
  }
  const settings = { name, workload, loads, everyMs, copiesMin, copiesMax, stabilizationMs }
  return node.part('autoscaler', name, options, () => {
    const other = shared.scaling?.name
    if (other !== undefined && other !== name && node.findPart('autoscaler', other)) {
      throw new InvalidArgumentError(
        `workload ${of} is "${workload}", which has the autoscaler "${other}"; expected all its loads in one target`,
      )
    }
    shared.scaling = { ...settings, metrics: loads.map(({ metric }) => metric) }
    // The lease has the name of the workload: two autoscalers would undo each other's work.
    return createController(node, {
      kind: 'autoscaler',
      name: workload,
      everyMs,
      ttlMs: Math.max(defaultTtlMs, 3 * everyMs),
      onElected: (term) => createReconciler(node, term, settings),
    })
  })
}

function validateLoads(subject: string, target: readonly Load[]): readonly MeasuredLoad[] {
  requireList(subject, target, 10)
  const loads = target as readonly MeasuredLoad[]
  const invalidIndex = loads.findIndex((load) => typeof load?.meter !== 'function')
  if (invalidIndex < 0) return loads
  throw new InvalidArgumentError(
    `load ${invalidIndex + 1} in the ${subject} is ${shownValue(loads[invalidIndex])}; expected queueLoad(), cpuLoad() or customLoad()`,
  )
}

function createReconciler(
  node: HoldfastNode,
  { records, lease }: Term,
  settings: Settings,
): Reconciler {
  const { name, workload, copiesMin, copiesMax } = settings
  const { clock } = node.runtime
  const readReports = createReportReader(records, clock)
  const meters = settings.loads.map((load) => createGuardedMeter(node, load, settings))
  const decide = createStabilizer(settings)

  async function reconcile(): Promise<void> {
    const [stored, plan, reports] = await Promise.all([
      records.get('workload', workload),
      records.plan(),
      readReports(),
    ])
    if (stored === undefined) return
    const { wanted, specification } = stored.value
    const fresh = replicasById(reports.filter(({ isStale }) => !isStale))
    const placed = plan?.value.copies.filter((copy) => copy.workload === workload) ?? []
    const copies = placed.map(({ id }) => fresh.get(id))
    const state = { nowMs: clock.monotonicMs(), wanted, copies, cpu: specification.needs.cpu }
    const needs = await Promise.all(meters.map((meter) => meter(state)))
    const next = decide(
      state.nowMs,
      wanted,
      needs.map((need) => need?.copies),
    )
    if (next === wanted || !lease.isHeld()) return
    const reason =
      wanted < copiesMin || wanted > copiesMax
        ? `the bounds are ${copiesMin} and ${copiesMax}`
        : needs.flatMap((need) => need?.reason ?? []).join('; ')
    const definition = { ...stored.value, wanted: next, scaled: reason }
    if (!(await records.put({ space: 'workload', key: workload }, stored, definition))) return
    node.observer.event('workloadScaled', { name, workload, from: wanted, to: next, reason })
  }
  return { reconcile }
}

/** A meter is not called again while this many of its calls are pending. */
const pendingCallsMax = 10
const reportEveryMs = 60_000

/**
 * Treats a meter that throws or hangs as having no measurement, and reports that at most once a minute. A meter that merely
 * returns no value is reported from the third consecutive round.
 */
function createGuardedMeter(
  { runtime, observer }: HoldfastNode,
  load: MeasuredLoad,
  { name, everyMs }: Settings,
): Meter {
  const meter = load.meter()
  const fields = { name, load: load.load }
  const calls = trackCalls({ runtime, observer }, `the autoscaler "${name}"`)
  let missed = 0
  let reportedAtMs = Number.NEGATIVE_INFINITY
  let isReported = false

  async function measure(state: WorkloadState): Promise<Measurement> {
    if (calls.count >= pendingCallsMax)
      return { failure: { error: `${calls.count} calls have not returned` } }
    let result: Measurement = { failure: { error: `no answer within ${everyMs} ms` } }
    const measuring = calls
      .run(() => meter(state))
      .then(
        (need) => ({ need }),
        (error: unknown) => ({ failure: errorFields(error) }),
      )
      .then((measurement) => {
        result = measurement
      })
    await settledWithin(runtime.timers, everyMs, measuring)
    return result
  }

  return async (state) => {
    const { need, failure } = await measure(state)
    missed = need === undefined ? missed + 1 : 0
    if (need !== undefined) {
      if (isReported) observer.event('measurementResumed', fields)
      isReported = false
      return need
    }
    const isDue = state.nowMs - reportedAtMs >= reportEveryMs
    const isLasting = missed >= missedRoundsMax
    const hasBecomeLasting = isLasting && !isReported
    const isProblem = isLasting || failure !== undefined
    if (hasBecomeLasting || (isDue && isProblem)) {
      observer.event('measurementMissed', { ...fields, ...failure })
      reportedAtMs = state.nowMs
      isReported = true
    }
    return undefined
  }
}
