/**
 * Remedies are changes to the plan. An unresponsive replica is restarted. One in a crash loop is moved to another agent, and
 * quarantined if that does not help. One that is predicted to fail is replaced while it still works.
 */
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

/** Returns `undefined` if no remedy is needed, or the plan already has it. */
export function chooseRemedy(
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
    case 'trend':
      return copy.isWorn ? undefined : { event: 'failurePredicted', order: { isWorn: true } }
    default:
      if (!copy.isOnProbation || report.state !== 'ready' || (report.uptimeMs ?? 0) < probationMs)
        return undefined
      return { event: 'copyRecovered', order: { isOnProbation: false } }
  }
}

export function applyRemedies(plan: Plan, remedies: readonly (DiagnosedReplica & Remedy)[]): Plan {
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
