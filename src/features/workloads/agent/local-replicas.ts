/**
 * Reconciles the replicas on one agent with the plan. Others can write to the store that holds the plan, so each specification
 * is validated before it runs.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { refuse } from '../../../core/errors/errors.ts'
import type { Assignment, Plan, ReplicaReport } from '../workload/records.ts'
import {
  type AllowList,
  isAllowed,
  limits,
  type Specification,
  toSpecification,
} from '../workload/specification.ts'
import { createReplicaRunner, type ReplicaRunner, type RunnerContext } from './replica-runner.ts'

export interface LocalReplicas {
  follow(plan: Plan): void
  reports(): ReplicaReport[]
  /**
   * Drains all replicas except the ready ones with these ids, which keep running even if the plan retires them. Used while the
   * agent stops.
   */
  keepOnly(ids: ReadonlySet<string>): void
  /** Stops all replicas and starts no new ones. */
  drain(drainMs: number): Promise<void>
}

export function createLocalReplicas(
  context: RunnerContext,
  agent: string,
  allow: AllowList,
): LocalReplicas {
  const runners = new Map<string, ReplicaRunner>()
  let isDraining = false
  let kept: ReadonlySet<string> = new Set()

  function startRunner(assignment: Assignment, plan: Plan): ReplicaRunner {
    const { id, workload, revision } = assignment
    try {
      const stored = plan.specifications[revision] as Specification
      const specification = toSpecification(`of the copy "${id}"`, stored)
      if (!isAllowed(allow, specification.command)) throw refuse('its command is not allowed')
      return createReplicaRunner(context, assignment, specification)
    } catch (error) {
      const reason = errorMessage(error)
      context.node.observer.event('copyRefused', { name: workload, copy: id, agent, reason })
      return createRefusedRunner(id, reason)
    }
  }

  return {
    follow(plan) {
      const assignments = plan.copies
        .filter((copy) => copy.agent === agent)
        .slice(0, limits.copiesMax)
      for (const assignment of assignments) {
        // The scheduler reassigns replicas that belonged to an earlier process with this name.
        if (!runners.has(assignment.id) && !context.holds(assignment.term)) continue
        const runner = runners.get(assignment.id) ?? startRunner(assignment, plan)
        runners.set(assignment.id, runner)
        if (kept.has(assignment.id)) continue
        if (assignment.isLeaving || isDraining) runner.stop()
        else runner.follow(assignment)
      }
      const planned = new Set(assignments.map(({ id }) => id))
      for (const [id, runner] of runners) {
        if (planned.has(id)) continue
        runner.stop()
        if (runner.report().state === 'stopped') runners.delete(id)
      }
    },
    reports: () => [...runners.values()].map((runner) => runner.report()),
    keepOnly(ids) {
      isDraining = true
      const isKept = (id: string) => runners.get(id)?.report().state === 'ready'
      kept = new Set([...ids].filter(isKept))
      for (const [id, runner] of runners) if (!kept.has(id)) runner.stop()
    },
    async drain(drainMs) {
      isDraining = true
      for (const runner of runners.values()) runner.stop(drainMs)
      await Promise.all([...runners.values()].map(({ stopped }) => stopped))
    },
  }
}

/** A refused replica keeps its assignment, so that it is visible and is not rescheduled in a loop. */
function createRefusedRunner(id: string, lastExit: string): ReplicaRunner {
  let state: ReplicaReport['state'] = 'unready'
  return {
    stopped: Promise.resolve(),
    follow() {},
    report: () => ({ id, state, restarts: 0, lastExit }),
    stop() {
      state = 'stopped'
    },
  }
}
