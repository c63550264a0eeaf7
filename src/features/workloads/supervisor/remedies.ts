/**
 * Remedies are changes to the plan. An unresponsive replica is restarted. One in a crash loop is moved to another agent, and
 * quarantined if that does not help. One that stays above its memory, or is predicted to fail, is replaced while it still
 * works.
 */
import { minBy } from '../workload/capacity.ts'
import type { Assignment, Plan, ReplicaReport } from '../workload/records.ts'
import type { Diagnosis } from './diagnosis.ts'

export interface DiagnosedReplica extends Diagnosis {
  readonly copy: Assignment
  readonly report: ReplicaReport | undefined
}

export interface Remedy {
  readonly event:
    | 'copyRestarted'
    | 'copyMoved'
    | 'workloadQuarantined'
    | 'failurePredicted'
    | 'copyRecovered'
  readonly order: Partial<Assignment>
}

export type Treatment = DiagnosedReplica & Remedy

/**
 * @param isFaultShared too many replicas are unhealthy. Then only the faults that never pass by themselves are treated: hung
 * replicas one at a time, and excess memory, for which the scheduler already replaces one replica at a time.
 */
export function chooseRemedies(
  replicas: readonly DiagnosedReplica[],
  probationMs: number,
  isFaultShared: boolean,
): Treatment[] {
  const all = replicas.flatMap((replica) => {
    const remedy = chooseRemedy(replica, probationMs)
    return remedy === undefined ? [] : [{ ...replica, ...remedy }]
  })
  if (!isFaultShared) return all
  const hung = replicas.some(isRestarting) ? [] : all.filter(({ fault }) => fault?.kind === 'deaf')
  // A replica that hangs again after its restart waits for the others.
  const next = minBy(hung, ({ report }) => [-(report?.uptimeMs ?? 0)])
  return all.filter((treatment) => treatment === next || treatment.fault?.kind === 'memory')
}

/** Whether an ordered restart is under way. It follows from the records, so that a new leader waits for it too. */
function isRestarting({ copy: { restartAt, isQuarantined }, report }: DiagnosedReplica): boolean {
  if (restartAt === undefined || isQuarantined || report === undefined) return false
  const { restarts, state } = report
  return restarts === restartAt || (restarts === restartAt + 1 && state === 'starting')
}

/** Returns `undefined` if no remedy is needed, or the plan already has it. */
function chooseRemedy(
  { copy, report, fault }: DiagnosedReplica,
  probationMs: number,
): Remedy | undefined {
  if (copy.isQuarantined || report === undefined) return undefined
  switch (fault?.kind) {
    case 'crash-loop':
      return copy.isOnProbation
        ? { event: 'workloadQuarantined', order: { isQuarantined: true } }
        : { event: 'copyMoved', order: { isLeaving: true } }
    case 'deaf':
      if (copy.restartAt === report.restarts) return undefined
      return { event: 'copyRestarted', order: { restartAt: report.restarts } }
    case 'memory':
    case 'trend':
      return copy.isWorn ? undefined : { event: 'failurePredicted', order: { isWorn: true } }
    default:
      if (!copy.isOnProbation || report.state !== 'ready' || (report.uptimeMs ?? 0) < probationMs)
        return undefined
      return { event: 'copyRecovered', order: { isOnProbation: false } }
  }
}

export function applyRemedies(plan: Plan, remedies: readonly Treatment[]): Plan {
  const changes = new Map(remedies.map(({ copy, order }) => [copy.id, order]))
  const moved = remedies.filter(({ event }) => event === 'copyMoved')
  return {
    ...plan,
    copies: plan.copies.map((copy) => ({ ...copy, ...changes.get(copy.id) })),
    failed: [
      ...plan.failed,
      ...moved.map(({ copy: { workload, agent } }) => ({ workload, agent })),
    ],
  }
}
