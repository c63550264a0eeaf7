/**
 * Derives the progress of a rolling update from the reports of its replicas. A new revision replaces old replicas only after
 * one of its own has been ready for `steadyMs`, and has outlived every crash of that revision.
 */
import type { PlacedReplica } from './capacity.ts'
import type { Definition, Plan, ReplicaReport, Update } from './records.ts'
import { defaultSteadyMs, type Specification } from './specification.ts'

export interface UpdateProgress {
  readonly update: Update
  /** Replicas of the new revision that may replace an old one. */
  readonly proven: ReadonlySet<PlacedReplica>
  /** Replicas of the new revision that have exited, and have not run steadily since. */
  readonly crashed: readonly PlacedReplica[]
}

/** After a crash, a replica must run twice as long as the crashed one did, up to this limit. */
const outliveMsMax = 600_000

/**
 * Returns `undefined` if no update is in progress.
 * @param replicas those of the workload that are not draining.
 */
export function getUpdateProgress(
  plan: Plan,
  definition: Definition,
  replicas: readonly PlacedReplica[],
): UpdateProgress | undefined {
  const before = currentUpdate(plan, definition, replicas)
  if (before === undefined) return undefined
  const { revision, specification } = definition
  const { steadyMs = defaultSteadyMs } = specification
  const fresh = replicas.filter(({ assignment }) => assignment.revision === revision)
  const hasCrashed = ({ report }: PlacedReplica) =>
    report !== undefined && isCrash(report, steadyMs)
  const lifetimesMs = fresh.filter(hasCrashed).map(({ report }) => report?.crashedAfterMs ?? 0)
  const crashedAfterMs = Math.max(before.crashedAfterMs ?? 0, ...lifetimesMs)
  function isSteady({ isReady, report }: PlacedReplica): boolean {
    const { uptimeMs = 0, readyMs = uptimeMs } = report ?? {}
    return isReady && readyMs >= steadyMs && uptimeMs >= Math.min(outliveMsMax, 2 * crashedAfterMs)
  }
  const isTrusted = fresh.some(isSteady)
  const unsteady = fresh.filter((replica) => !isSteady(replica))
  const crashed = unsteady.filter(hasCrashed)
  const proven = fresh.filter(
    (replica) => isTrusted && replica.isReady && !crashed.includes(replica),
  )
  const [fault] = unsteady.flatMap(
    ({ report }) => (report && describeFault(report, specification)) ?? [],
  )
  // Keep the first reason, even while the failing replica is being replaced.
  const stalled = isTrusted && fault === undefined ? undefined : (before.stalled ?? fault)
  return { update: { ...before, crashedAfterMs, stalled }, proven: new Set(proven), crashed }
}

function currentUpdate(
  plan: Plan,
  { name: workload, revision: to, wanted }: Definition,
  replicas: readonly PlacedReplica[],
): Update | undefined {
  const stored = plan.updates?.find((update) => update.workload === workload)
  if (stored?.to === to) return stored
  const planned = plan.copies.filter(
    (replica) => replica.workload === workload && !replica.isLeaving,
  )
  const old = planned.find(({ revision }) => revision !== to)
  if (stored === undefined && old === undefined && (planned.length > 0 || wanted === 0))
    return undefined
  const working = replicas.find(
    ({ assignment, isReady, report }) =>
      assignment.revision !== to && isReady && report?.lastExit === undefined,
  )
  // A revision whose own update never finished is a fallback only if it is seen to work.
  const from = stored?.from ?? working?.assignment.revision ?? (stored ? undefined : old?.revision)
  return { workload, from, to }
}

/** A worker that exits with 0 after a steady run recycles itself. */
function isCrash({ lastExit, crashedAfterMs = 0 }: ReplicaReport, steadyMs: number): boolean {
  return lastExit !== undefined && (lastExit !== 'exit 0' || crashedAfterMs < steadyMs)
}

function describeFault(report: ReplicaReport, specification: Specification): string | undefined {
  const { health, steadyMs = defaultSteadyMs } = specification
  const { id, state, lastExit, uptimeMs = 0 } = report
  if (isCrash(report, steadyMs)) return `the new copy ${id} ended (${lastExit})`
  if (state !== 'unready' || health === undefined || uptimeMs < health.startMs) return undefined
  return `the new copy ${id} fails its health check after ${health.startMs} ms`
}
