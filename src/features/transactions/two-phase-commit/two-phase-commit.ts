/**
 * Two-phase commit: one transaction over several databases. Each prepares its part; then all commit, or all roll back.
 *
 * Not guaranteed: that the parts become visible in the same instant. And a prepared part keeps its locks until a
 * process reaches both the records and its database.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger } from '../../../core/options/arguments.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import type { LastResort } from '../../../core/options/last-overload.ts'
import { optionNames } from '../../../core/options/option-names.ts'
import type { DurableTransaction, End } from '../../../core/ports/durable.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { AsStored, IfConcrete } from '../../../core/values/codec.ts'
import type { Schema, SchemaInput, SchemaOutput } from '../../../core/values/schema.ts'
import { defineCoordinated } from '../coordinator/definition.ts'
import type { OperatorActions } from '../coordinator/operator.ts'
import { callMsDefault } from '../coordinator/round.ts'
import type { ItemOptions, RemoteCommitStep, RemoteOptions } from '../coordinator/step-types.ts'
import { type JoinOptions, withJoins } from '../joins/join-options.ts'
import type { HttpEndpoint } from '../remote/endpoint.ts'
import type { StoredResult, With, Without } from '../steps/step.ts'
import { type TransactionOptions, transactionOptionNames } from '../steps/transaction-options.ts'
import { adoptedParticipants } from './adopted-branches.ts'
import { branchParticipants } from './branches.ts'
import { lastResourceArbiter } from './last-resource.ts'
import { createRecoveryScan } from './recovery.ts'
import { type AtomicStep, Resources, type Step, stepNames } from './resources.ts'
import { showsCommit } from './termination.ts'

/** `Input` is what `run` takes, and `Seen` is what the steps get. */
export interface Atomic<Input, Results, Seen = Input>
  extends DurableTransaction<Input, End<Results>>,
    OperatorActions {
  /** Adds a step at the end: one for each database, at most 12. Without `timeoutMs` each has 30 seconds. */
  step<Name extends string, Result, Tx>(
    name: Name,
    step: AtomicStep<Seen, Results, Result, Tx> & IfConcrete<Result>,
  ): Atomic<Input, With<Results, Name, StoredResult<Result>>, Seen>
  /** In generic code, where the stored form of `Result` is not known. */
  step<Name extends string, Result, Tx>(
    name: Name,
    step: AtomicStep<Seen, Results, Result, Tx>,
  ): Atomic<Input, With<Results, Name, Result>, Seen>
}

/** An `Atomic` whose branches can also be in other services. */
export interface TwoPhaseCommit<Input, Results, Seen = Input>
  extends DurableTransaction<Input, End<Results>>,
    HttpEndpoint,
    OperatorActions {
  /** Adds an XA branch that another service prepares in its own database. */
  step<Name extends string, Sent, Result>(
    name: Name,
    step: RemoteCommitStep<Seen, Results, Sent, Result>,
  ): TwoPhaseCommit<Input, With<Results, Name, Result | undefined>, Seen>
  /** Adds a step at the end: one for each database, at most 12. Without `timeoutMs` each has 30 seconds. */
  step<Name extends string, Result, Tx>(
    name: Name,
    step: AtomicStep<Seen, Results, Result, Tx> & IfConcrete<Result>,
  ): TwoPhaseCommit<Input, With<Results, Name, StoredResult<Result>>, Seen>
  /** In generic code, where the stored form of `Result` is not known. */
  step<Name extends string, Result, Tx>(
    name: Name,
    step: AtomicStep<Seen, Results, Result, Tx>,
  ): TwoPhaseCommit<Input, With<Results, Name, Result>, Seen>
  /** Adds a step of either kind. The compiler reports mistakes against this last signature. */
  step<Name extends string, Sent, Result, Tx>(
    this: LastResort<object>,
    name: Name,
    step:
      | (AtomicStep<Seen, Results, Result, Tx> & Without<'remote' | 'input' | 'timeoutMs'>)
      | (RemoteCommitStep<Seen, Results, Sent, Result> & Without<'database' | 'run'>),
  ): TwoPhaseCommit<Input, With<Results, Name, Result | undefined>, Seen>
  /** Adds a remote branch for each item. Each is its own database transaction, so two items must not lock the same row. */
  each<Name extends string, Item, Result>(
    name: Name,
    step: ItemOptions<Seen, Results, NoInfer<Item>> & RemoteOptions<Item, Result>,
  ): TwoPhaseCommit<Input, With<Results, Name, (Result | undefined)[]>, Seen>
}

type Remote = RemoteCommitStep<never, never, never, unknown>

const names = {
  options: withJoins(transactionOptionNames),
  step: stepNames,
  remote: optionNames<Remote>({ remote: true, input: true, timeoutMs: true }),
}

/**
 * Defines a two-phase commit: one atomic transaction over several databases. If the process crashes, another one finishes,
 * and prepared transactions keep their row locks until then.
 *
 * Add all steps before `node.start()` or the first run. Several versions can be defined together, and new runs use the
 * highest.
 *
 * @example
 * import { postgres } from 'holdfast/drivers/postgres'
 *
 * declare const otherPool: typeof pool
 * const transfer = twoPhaseCommit<number>(node, 'transfer', { version: 1 })
 *   .step('debit', {
 *     database: postgres(pool),
 *     run: async (cents, { tx }) => void (await tx.query('UPDATE till SET cents = cents - $1', [cents])),
 *   })
 *   .step('credit', {
 *     database: postgres(otherPool),
 *     run: async (cents, { tx }) => void (await tx.query('UPDATE safe SET cents = cents + $1', [cents])),
 *   })
 * const end = await transfer.run(30, { id: 'transfer-42' })
 */
export function twoPhaseCommit<Given extends Schema<unknown>>(
  node: HoldfastNode,
  name: string,
  options: Omit<Partial<TransactionOptions<unknown>>, 'input'> &
    JoinOptions & {
      readonly input: Given & IfConcrete<SchemaOutput<Given>>
    },
): TwoPhaseCommit<SchemaInput<Given>, Record<never, never>, SchemaOutput<Given>>
/**
 * Defines a two-phase commit: one atomic transaction over several databases. If the process crashes, another one finishes,
 * and prepared transactions keep their row locks until then.
 */
export function twoPhaseCommit<Input = unknown>(
  node: HoldfastNode,
  name: string & IfConcrete<Input>,
  options?: Partial<TransactionOptions<Input>> & JoinOptions & { readonly input?: never },
): TwoPhaseCommit<Input, Record<never, never>, AsStored<Input>>
/**
 * Defines a two-phase commit: one atomic transaction over several databases. If the process crashes, another one finishes,
 * and prepared transactions keep their row locks until then.
 */
export function twoPhaseCommit<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options?: Partial<TransactionOptions<Input>> & JoinOptions,
): TwoPhaseCommit<Input, Record<never, never>>
export function twoPhaseCommit(
  node: HoldfastNode,
  name: string,
  given?: Partial<TransactionOptions<unknown>>,
): unknown {
  const options = withDefault(given, 'version', 1)
  return defineCoordinated<Step & Partial<Remote>>(
    node,
    { protocolName: 'two-phase commit', name, options, names },
    () => {
      const resources = new Resources(node, name, options)
      return {
        add(subject, step) {
          if (step.remote === undefined) return resources.add(subject, step, { allowsLast: true })
          if (resources.last !== undefined)
            throw new InvalidArgumentError(
              `${subject} comes after a database without prepared transactions; expected that one as the last step`,
            )
          const { timeoutMs = callMsDefault } = step
          requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, 86_400_000)
          return timeoutMs
        },
        check: () => resources.check(),
        participants: (round) => ({
          ...branchParticipants(resources, round),
          arbiter: lastResourceArbiter(resources, round),
        }),
        stores: () => resources.stores(),
        databaseIds: () => resources.databaseIds,
        showsCommit: (state) => showsCommit(node.namespace, state, resources.stores()),
        adopt: adoptedParticipants,
        recover: createRecoveryScan(resources),
      }
    },
  )
}
