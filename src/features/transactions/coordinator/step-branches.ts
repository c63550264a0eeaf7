/**
 * Turns the steps of a definition into branches: one for a step, or one for each of its items.
 */

import { InvalidArgumentError, isRefusal } from '../../../core/errors/errors.ts'
import { shownType } from '../../../core/options/arguments.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { recordBytes } from '../../../core/values/json/embedded.ts'
import { voteRemotely } from './remote-calls.ts'
import { decodeInput, type PlanStep, type Round, type RoundPlan } from './round.ts'
import { type BranchState, branchBytes, type CommitState } from './state.ts'

/** Of all inputs that are stored with the first write. */
const earlyInputBytesMax = 131_072
/** Second-phase calls in flight for one step. */
const finishConcurrency = 16
const noResultsYet = new Error('the results of earlier steps are not known yet')

/** The branches of a new transaction. Inputs that need no results are computed now, which saves a write for each. */
export async function initialBranches(
  plan: RoundPlan,
  stored: Pick<CommitState, 'input' | 'checked'>,
): Promise<BranchState[]> {
  const branches: BranchState[] = []
  let bytes = 0
  for (const { name, address, remote, input, items, inputValues } of plan.steps) {
    const branch: BranchState = { name, status: 'waiting', attempts: 0 }
    branches.push(branch)
    if (address !== undefined) branch.address = address
    const reportsState = remote?.reportsState?.()
    if (reportsState !== undefined) branch.reportsState = reportsState
    if (items !== undefined) branch.isList = true
    if (input === undefined) continue
    branch.doubt = false
    let needsResults = false
    const context = {
      get results(): never {
        needsResults = true
        throw noResultsYet
      },
    }
    try {
      const returned = input(await decodeInput(plan, stored), context)
      // A refusal must vote against, and a promise needs its turn and a time limit.
      if (returned instanceof Error || catchRejection(returned, () => {})) continue
      const value = inputValues.encode(returned) ?? null
      bytes += recordBytes(value)
      if (!needsResults && bytes <= earlyInputBytesMax) branch.input = value
    } catch {
      // `voteStep` calls it again, and reports a failure.
    }
  }
  return branches
}

/** Runs the first phase of a step. It never rejects: any failure is a vote against. */
export async function voteStep(
  round: Round,
  index: number,
  voteLocally: (index: number) => Promise<unknown>,
): Promise<void> {
  const { remote, input, items, concurrency } = round.definitionOf(index) as PlanStep
  const vote = (at: number): Promise<unknown> =>
    (remote ? voteRemotely(round, at) : voteLocally(at)).catch((error) => round.fail(at, error))
  let indexes = [index]
  try {
    const lacksInput = input !== undefined && !('input' in round.step(index))
    if (items || lacksInput) indexes = await saveInputs(round, index)
  } catch (error) {
    return round.fail(index, error)
  }
  await forEachBounded(indexes, concurrency, vote)
}

/** @returns the indexes of the branches to call. */
async function saveInputs(round: Round, index: number): Promise<number[]> {
  const { input, items, inputValues } = round.definitionOf(index) as PlanStep
  const step = round.step(index)
  let value: unknown
  const ending = await round.vote(index, 'input', async (context) => {
    value = await (items ?? input)?.(await round.input(), context)
    if (items && Array.isArray(value)) value = value.find(isRefusal) ?? value
    return value instanceof Error ? Promise.reject(value) : null // such as a refusal
  })
  if (ending !== 'done') return []
  let indexes = [index]
  if (items === undefined) {
    const encoded = inputValues.encode(value) ?? null
    round.reserveBytes(recordBytes(encoded))
    step.input = encoded
  } else {
    if (!Array.isArray(value))
      throw new InvalidArgumentError(`items returned ${shownType(value)}; expected an array`)
    const branches = Array.from(
      value,
      (element, item): BranchState => ({
        name: `${step.name}/${item}`,
        status: 'waiting',
        attempts: 0,
        parent: index,
        item,
        input: inputValues.encode(element) ?? null,
      }),
    )
    round.reserveBytes(branchBytes(branches))
    const { steps } = round.state
    indexes = branches.map((_, item) => steps.length + item)
    for (const branch of branches) steps.push(branch)
    step.status = 'prepared'
  }
  if (indexes.length > 0) await round.save()
  return indexes
}

/** Calls `finish` for every branch in doubt. Each step has its own limit, so one that is down does not delay the others. */
export async function forEachInDoubt(
  { steps }: CommitState,
  finish: (step: BranchState, index: number) => Promise<void>,
): Promise<void> {
  const groups = new Map<unknown, number[]>()
  for (const [index, { doubt, parent, address }] of steps.entries()) {
    if (!doubt) continue
    const key = parent ?? address ?? index
    const group = groups.get(key) ?? []
    group.push(index)
    groups.set(key, group)
  }
  const call = (index: number) => finish(steps[index] as BranchState, index)
  await Promise.all(
    [...groups.values()].map((group) => forEachBounded(group, finishConcurrency, call)),
  )
}

function forEachBounded(
  indexes: readonly number[],
  concurrency: number,
  work: (index: number) => Promise<unknown>,
): Promise<unknown> {
  if (indexes.length === 1) return work(indexes[0] as number)
  const remaining = indexes.values()
  return Promise.all(
    indexes.slice(0, concurrency).map(async () => {
      for (const index of remaining) await work(index)
    }),
  )
}
