/**
 * Three-phase commit. Between the vote (CanCommit) and the commit (DoCommit), every database records that all have voted yes
 * (PreCommit). Any process can then finish the transaction from the databases alone, without the coordinator's log.
 *
 * It assumes that an unresponsive database is dead. **If the network splits, one side can commit while the other rolls back**,
 * and the result is `mixed`. After D. Skeen, *Nonblocking Commit Protocols* (1981).
 */

import { requireOneOf } from '../../../core/options/arguments.ts'
import { type Optional, withDefault } from '../../../core/options/defaults.ts'
import { optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { AsStored, IfConcrete } from '../../../core/values/codec.ts'
import type { Schema, SchemaInput, SchemaOutput } from '../../../core/values/schema.ts'
import { defineCoordinated } from '../coordinator/definition.ts'
import { type TransactionOptions, transactionOptions } from '../steps/transaction-options.ts'
import { adoptedParticipants } from '../two-phase-commit/adopted-branches.ts'
import { branchParticipants } from '../two-phase-commit/branches.ts'
import { createRecoveryScan } from '../two-phase-commit/recovery.ts'
import { Resources, type Step, stepNames } from '../two-phase-commit/resources.ts'
import { agree, showsCommit } from '../two-phase-commit/termination.ts'
import type { Atomic } from '../two-phase-commit/two-phase-commit.ts'

export interface ThreePhaseOptions<Input> extends TransactionOptions<Input> {
  /** Acknowledges the protocol's assumption: a database that does not respond for five seconds is down for every process. */
  readonly network: 'never-splits'
}

const names = {
  options: optionNames<ThreePhaseOptions<unknown>>(
    { ...transactionOptions, network: true },
    { schema: 'input' },
  ),
  step: stepNames,
}

/**
 * Defines a three-phase commit (experimental), with the steps of `twoPhaseCommit`. It releases locks without the
 * coordinator, but during a network partition one database can commit while another rolls back.
 *
 * Add all steps before `node.start()` or the first run. Several versions can be defined together, and new runs use the
 * highest.
 *
 * @example
 * import { postgres } from 'holdfast/drivers/postgres'
 *
 * declare const otherPool: typeof pool
 * const transfer = threePhaseCommit<number>(node, 'transfer', { version: 1, network: 'never-splits' })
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
export function threePhaseCommit<Given extends Schema<unknown>>(
  node: HoldfastNode,
  name: string,
  options: Omit<Optional<ThreePhaseOptions<unknown>, 'version'>, 'input'> & {
    readonly input: Given & IfConcrete<SchemaOutput<Given>>
  },
): Atomic<SchemaInput<Given>, Record<never, never>, SchemaOutput<Given>>
/**
 * Defines a three-phase commit (experimental), with the steps of `twoPhaseCommit`. It releases locks without the
 * coordinator, but during a network partition one database can commit while another rolls back.
 */
export function threePhaseCommit<Input = unknown>(
  node: HoldfastNode,
  name: string & IfConcrete<Input>,
  options: Optional<ThreePhaseOptions<Input>, 'version'> & { readonly input?: never },
): Atomic<Input, Record<never, never>, AsStored<Input>>
/**
 * Defines a three-phase commit (experimental), with the steps of `twoPhaseCommit`. It releases locks without the
 * coordinator, but during a network partition one database can commit while another rolls back.
 */
export function threePhaseCommit<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options: Optional<ThreePhaseOptions<Input>, 'version'>,
): Atomic<Input, Record<never, never>>
export function threePhaseCommit(
  node: HoldfastNode,
  name: string,
  given: Optional<ThreePhaseOptions<unknown>, 'version'>,
): unknown {
  const options = withDefault(given, 'version', 1)
  return defineCoordinated<Step>(
    node,
    { protocolName: 'three-phase commit', name, options, names },
    () => {
      requireOneOf(`network of the three-phase commit "${name}"`, options.network, ['never-splits'])
      const resources = new Resources(node, name, options)
      return {
        add: (subject, step) => resources.add(subject, step, { allowsLast: false }),
        check: () => resources.check(),
        participants: (round) => ({
          ...branchParticipants(resources, round),
          arbiter: {
            identify: async () => 'participants',
            propose: (outcome) =>
              agree(resources.stores(), resources.keyOf(round.state.xid), outcome),
          },
        }),
        stores: () => resources.stores(),
        databaseIds: () => resources.databaseIds,
        showsCommit: (state) => showsCommit(node.namespace, state, resources.stores()),
        adopt: adoptedParticipants,
        recover: createRecoveryScan(resources, (xid) =>
          agree(resources.stores(), resources.keyOf(xid), 'rolled-back'),
        ),
      }
    },
  )
}
