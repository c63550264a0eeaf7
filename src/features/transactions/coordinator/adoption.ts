/**
 * Prepared branches hold locks, and ending them needs no step code. A process therefore adopts a two-phase or three-phase
 * commit whose vote has begun even if it lacks the definition.
 */
import type { CommitPlan } from './protocol.ts'
import { callMsDefault, type PlanStep } from './round.ts'
import { type BranchState, type CommitState, isDeclared, isLocal } from './state.ts'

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
  if (!donor || !adopt) return undefined
  const mayHoldLocks = way !== 'TCC' && xid !== undefined
  if (!mayHoldLocks || format > 2) return undefined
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

/** Another database would acknowledge the rollback of a branch that it never had. */
function findStep(
  { name, address, targetHash }: BranchState,
  { gid = '' }: CommitState,
  known: readonly PlanStep[],
): PlanStep | undefined {
  // Release 0.5 stored no hash for a step with `fetch` or computed `headers`.
  if (targetHash === undefined)
    return known.find((step) => step.name === name && step.address === address)
  const same = known.filter((step) => hashTarget(step, gid) === targetHash)
  return same.find((step) => step.name === name) ?? same[0]
}

const hashTarget = ({ remote, name }: PlanStep, gid: string): string | undefined =>
  remote?.hashXaTarget?.(name, gid)

/** Records where this process runs the local steps, so that a successor cannot roll them back in other databases. */
export function recordDatabaseIds(protocol: CommitPlan['protocol'], steps: BranchState[]): void {
  const local = steps.filter(isLocal)
  const ids = protocol.databaseIds?.()
  if (ids !== undefined) for (const [at, step] of local.entries()) step.databaseId = ids[at]
}

/** Records in a new transaction what another version needs to recognise its steps. */
export function withTargetHashes(plan: CommitPlan, state: CommitState): CommitState {
  if (plan.protocol.adopt === undefined) return state
  const steps = state.steps.map((step, index) => {
    const targetHash = hashTarget(plan.steps[index] as PlanStep, state.gid ?? '')
    return targetHash === undefined ? { ...step } : { ...step, targetHash }
  })
  if (state.xid !== undefined) recordDatabaseIds(plan.protocol, steps)
  return { ...state, steps }
}
