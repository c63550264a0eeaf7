/**
 * Prepared branches hold locks, and ending them needs no step code. A process therefore adopts a two-phase or three-phase
 * commit whose vote has begun even if it lacks the definition.
 */
import type { CommitPlan } from './protocol.ts'
import { callMsDefault, type PlanStep } from './round.ts'
import { type BranchState, type CommitState, isDeclared } from './state.ts'

/** @returns a plan that can only finish the transaction, or `undefined` if it cannot be adopted. */
export function adoptedPlan(
  state: CommitState,
  plans: readonly CommitPlan[],
): CommitPlan | undefined {
  const { way, name, xid, format } = state
  const atomic = plans.filter(({ protocol }) => protocol.adopt)
  const related = atomic.filter((plan) => plan.name === name)
  const donor = related[0] ?? atomic[0]
  const adopt = donor?.protocol.adopt
  if (!donor || !adopt || way === 'TCC' || xid === undefined || format > 2) return undefined
  const { inputValues } = donor
  const { input: _, ...options } = donor.options
  const known = related.flatMap(({ steps }) => steps)
  const steps = state.steps.filter(isDeclared).map((step) => ({
    name: step.name,
    address: step.address,
    remote: findStep(step, state, known)?.remote,
    timeoutMs: callMsDefault,
    values: inputValues,
    inputValues,
    concurrency: 1,
  }))
  return {
    ...donor,
    // The schema of another version may reject or change the stored input.
    options,
    protocolName: way,
    name,
    steps,
    joins: related.find(({ joins }) => joins)?.joins,
    protocol: { ...donor.protocol, participants: (round) => adopt(round, atomic) },
  }
}

/** Steps with one address can reach different databases by their query or headers, so then the name must match too. */
function findStep(
  { name, address }: BranchState,
  state: CommitState,
  known: readonly PlanStep[],
): PlanStep | undefined {
  const candidates = known.filter((step) => step.address === address)
  const hasQuery = candidates.some(({ remote }) => remote?.urlOf?.('xa', 'commit').includes('?'))
  const isUnique =
    !hasQuery &&
    state.steps.filter((step) => step.address === address && isDeclared(step)).length === 1 &&
    candidates.every((step) => step.name === candidates[0]?.name)
  return candidates.find((step) => isUnique || step.name === name)
}
