/**
 * Three-phase commit: between the vote (CanCommit) and the commit (DoCommit) every database notes that all have voted
 * yes (PreCommit). So any process can end the transaction from the databases alone, without the coordinator's log.
 *
 * It takes a database that does not answer for dead. **If the network splits, one side can commit while the other rolls
 * back**, and the end is `mixed`. After D. Skeen, *Nonblocking Commit Protocols* (1981).
 */
import { OutcomeUnknownError } from '../../errors.ts'
import { requireOneOf } from '../../ports/arguments.ts'
import type { BranchOutcome } from '../../ports/database-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { coordinated } from '../coordinator/definition.ts'
import type { TransactionOptions } from '../saga/definition.ts'
import { branchParticipants } from '../two-phase-commit/branches.ts'
import { recoveryScan } from '../two-phase-commit/recovery.ts'
import { Resources, type Step } from '../two-phase-commit/resources.ts'
import type { Atomic } from '../two-phase-commit/two-phase-commit.ts'

export interface ThreePhaseOptions<Input> extends TransactionOptions<Input> {
  /** Your word that a database which is silent for five seconds is dead for all. Without it the protocol is wrong. */
  readonly network: 'never-splits'
}

/** Defines a three-phase commit, with the steps of `twoPhaseCommit`. Every database must be able to prepare. */
export function threePhaseCommit<Input = unknown>(
  node: HoldfastNode,
  name: string,
  options: ThreePhaseOptions<Input>,
): Atomic<Input, Record<never, never>> {
  const made = coordinated<Step>(node, { way: 'three-phase commit', name, options }, () => {
    requireOneOf(`network of the three-phase commit "${name}"`, options.network, ['never-splits'])
    const resources = new Resources(node, name, options)
    return {
      add: (subject, step) => resources.add(subject, step, { allowsLast: false }),
      check: () => resources.check(),
      participants: (round) => ({
        ...branchParticipants(resources, round),
        arbiter: {
          identify: async () => 'participants',
          propose: (outcome) => agree(resources, round.state.xid, outcome),
        },
      }),
      recover: recoveryScan(resources, ({ xid }) => agree(resources, xid, 'rolled-back')),
    }
  })
  return made as unknown as Atomic<Input, Record<never, never>>
}

/**
 * PreCommit when the coordinator proposes to commit; the termination protocol when a successor proposes to roll back.
 * The first living database leads: if it is uncertain it takes the proposal, and its state is carried to the next.
 * Notes are written once and in one order, so rivals that reach the same databases agree.
 */
async function agree(
  resources: Resources,
  xid: string | undefined,
  proposal: BranchOutcome,
): Promise<BranchOutcome> {
  let state = proposal === 'committed' ? 'pre-committed' : 'aborted'
  const failures: unknown[] = []
  for (const { store } of resources.preparing) {
    try {
      state = await store.note(resources.keyOf(xid), state)
    } catch (error) {
      failures.push(error)
    }
  }
  if (failures.length === resources.preparing.length) {
    throw new OutcomeUnknownError(`no database answers: ${failures[0]}`, { cause: failures[0] })
  }
  return state === 'pre-committed' ? 'committed' : 'rolled-back'
}
