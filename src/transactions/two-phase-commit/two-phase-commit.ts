/**
 * Two-phase commit: one transaction over several databases. Each prepares its part; then all commit, or all roll back.
 *
 * Not promised: that the parts become visible in the same instant. And a prepared part keeps its locks until a
 * process with this definition reaches both the records and its database.
 */
import type { Durable, End } from '../../ports/durable.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { coordinated } from '../coordinator/definition.ts'
import type { OperatorActions } from '../coordinator/operator.ts'
import type { TransactionOptions } from '../saga/definition.ts'
import type { With } from '../saga/saga.ts'
import { branchParticipants } from './branches.ts'
import { lastResourceArbiter } from './last-resource.ts'
import { loggedOutcome, recoveryScan } from './recovery.ts'
import { type AtomicStep, Resources, type Step } from './resources.ts'

export interface Atomic<Input, Results> extends Durable<Input, End<Results>>, OperatorActions {
  /** Adds a step at the end: one for each database, at most 12. Without `timeoutMs` each has 30 seconds. */
  step<Name extends string, Result, Tx>(
    name: Name,
    step: AtomicStep<Input, Results, Result, Tx>,
  ): Atomic<Input, With<Results, Name, Result>>
}

/** Defines a two-phase commit. It is complete at `node.start()` or its first run; versions stand side by side. */
export function twoPhaseCommit<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options: TransactionOptions<Input>,
): Atomic<Input, Record<never, never>> {
  const made = coordinated<Step>(node, { way: 'two-phase commit', name, options }, () => {
    const resources = new Resources(node, name, options)
    return {
      add: (subject, step) => resources.add(subject, step, { allowsLast: true }),
      check: () => resources.check(),
      participants: (round) => ({
        ...branchParticipants(resources, round),
        arbiter: lastResourceArbiter(resources, round),
      }),
      recover: recoveryScan(resources, loggedOutcome),
    }
  })
  return made as unknown as Atomic<Input, Record<never, never>>
}
