/**
 * The branches of a transaction whose definition this process lacks. Each is looked for in all databases that the process has,
 * because steps may have been renamed, reordered or moved since.
 *
 * A database is known to be a step's if it has a trace of the branch: the prepared transaction, or its marker. A step of
 * the same name is trusted only to roll back a branch that may never have prepared. In all other cases the transaction is
 * blocked and not guessed at, because a wrong database would acknowledge a branch that it never had.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { BranchOutcome } from '../../../core/ports/database-store.ts'
import { embedText } from '../../../core/values/json/embedded.ts'
import type { CommitPlan, Participants, StepStore } from '../coordinator/protocol.ts'
import type { Round } from '../coordinator/round.ts'
import { type BranchState, isLocal } from '../coordinator/state.ts'
import { branchPrefix, branchSuffix, labelOf } from './resources.ts'
import { agree, hasCommitted, hasMoved, hasTrace, probeBranch } from './termination.ts'

export function adoptedParticipants(round: Round, plans: readonly CommitPlan[]): Participants {
  const { state, node } = round
  const key = branchPrefix(node.namespace, state.name, state.version) + state.xid
  const local = state.steps.filter(isLocal)
  const keyOf = (step: BranchState) => key + branchSuffix(state, local.indexOf(step))
  const stores = plans.flatMap(({ protocol }) => protocol.stores?.() ?? [])
  // The last resource is a database that does not prepare. Its local commit is the decision of the whole transaction.
  const hasLastResource = state.way === 'two-phase commit' && state.arbiter !== undefined
  const lastResource = hasLastResource ? local.at(-1) : undefined

  /** Whether this database has a trace of the step's branch. */
  async function holds(store: StepStore, step: BranchState): Promise<boolean> {
    if (store.prepares) return hasTrace(store, keyOf(step))
    if (step === lastResource && (await store.read?.('identity')) === state.arbiter) return true
    // The last step records the decision, under the key of the whole transaction.
    const isLast = step === local.at(-1)
    return (await store.read?.(isLast ? key : keyOf(step))) !== undefined
  }

  /** The database of the step with this name in another version. It is for a branch that never prepared, and so left no trace. */
  function storeOfSameName({ name }: BranchState): StepStore | undefined {
    for (const plan of plans) {
      const position = plan.steps
        .filter(({ remote }) => !remote)
        .findIndex((step) => step.name === name)
      if (plan.name === state.name && position !== -1) return plan.protocol.stores?.()[position]
    }
    return undefined
  }

  /** Leaves the transaction to a process that has more. */
  function block({ name: step }: BranchState): never {
    const reason = `no definition in this process is known to have the database or service of step "${step}". Deploy one that has it, such as version ${state.version}, or force the transaction`
    state.blocked = { step, reason, epoch: round.ownership.epoch }
    throw new ConfigurationError(reason)
  }

  /** Asks all databases at once. @param otherwise for a branch that none of them holds. */
  function locate(step: BranchState, otherwise?: StepStore): Promise<StepStore> {
    // A rejection without a reason means "not here". One with a reason is a failure, after which nothing is certain.
    const searches = stores.map(async (store) =>
      (await holds(store, step)) ? store : Promise.reject(),
    )
    return Promise.any(searches).catch(({ errors }: AggregateError) => {
      const failure: unknown = errors.find((error) => error !== undefined)
      if (failure !== undefined) throw failure
      return otherwise ?? block(step)
    })
  }

  /** Has the databases decide: all of them in three-phase commit, or else the last resource. */
  async function propose(outcome: BranchOutcome): Promise<BranchOutcome> {
    if (lastResource === undefined)
      return agree(await Promise.all(local.map((step) => locate(step))), key, outcome)
    // A note is written once. So this either rules out the commit, or returns the result that the commit has stored.
    const note = await (await locate(lastResource)).note(key, 'rolled-back')
    if (note === 'rolled-back') return note
    lastResource.result = embedText(node.encryption.decrypt(note, ['branch', key]))
    lastResource.status = 'done'
    return 'committed'
  }

  /** One branch never prepared, or all still are, so the database that is down belongs to other transactions. */
  async function isCommitRuledOut(): Promise<boolean> {
    const named = local.map((step) => probeBranch(storeOfSameName(step), keyOf(step)))
    const anywhere = local.map((step) =>
      Promise.all(stores.map((store) => probeBranch(store, keyOf(step)))),
    )
    const isPrepared = (await Promise.all(anywhere)).map((found) => found.includes('prepared'))
    if (isPrepared.every(Boolean)) return true
    return (await Promise.all(named)).some((found, at) => found === 'absent' && !isPrepared[at])
  }

  return {
    async vote() {}, // only a transaction whose vote has begun is adopted
    arbiter: { identify: async () => state.arbiter ?? '', propose },
    hasCommitted: () =>
      hasCommitted(
        stores.flatMap((store) => [key, ...local.map(keyOf)].map((id) => [store, id] as const)),
        isCommitRuledOut,
      ),
    async finish(index, outcome) {
      const step = round.step(index)
      if (step === lastResource) return outcome
      if (!local.includes(step)) return block(step)
      const mayLackTrace = outcome === 'rolled-back' && step.status !== 'prepared'
      const named = mayLackTrace ? storeOfSameName(step) : undefined
      const store = await locate(step, named)
      if (store === named && (await hasMoved(step, store, keyOf(step)))) return block(step)
      return store.prepares
        ? store.finish({ key: keyOf(step), label: labelOf(round.id) }, outcome)
        : outcome
    },
  }
}
