/**
 * A record without a decision is either that of a crash, or an older copy that has lost its decision. Remote branches can tell.
 *
 * The question is a rollback with `asksState`. A callee that does not understand it can only take it for the rollback that
 * would follow anyway. Those that are known to understand are asked first, and those that are known not to are never asked.
 */
import { send } from './remote-calls.ts'
import type { Round } from './round.ts'
import type { BranchState } from './state.ts'

/** The other branches keep their locks and reservations meanwhile. */
const askMs = 5_000

/** @returns a branch that has committed, or `unknown` if one that could tell does not respond. */
export async function findCommittedBranch(round: Round): Promise<BranchState | 'none' | 'unknown'> {
  const candidates = round.state.steps.flatMap((step, index) => {
    if (!step.doubt || step.joined) return []
    const remote = round.definitionOf(index)?.remote
    if (remote?.reportsState === undefined) return []
    const understands = remote.reportsState() ?? round.step(step.parent ?? index).reportsState
    return understands === false ? [] : { step, index, remote, isKnown: understands === true }
  })
  candidates.sort((a, b) => Number(b.isKnown) - Number(a.isKnown))
  /** Those that have failed or have not understood. */
  const silent = new Set<unknown>()
  let isUnknown = false
  for (const { step, index, remote, isKnown } of candidates) {
    // A callee that is not known might roll back, so it is asked only if no answer is outstanding.
    if (silent.has(remote) || (isUnknown && !isKnown)) continue
    const answer = await ask(round, index)
    if (answer === 'committed') return step
    // A commit needs every first phase.
    if (answer === 'not-applied') return 'none'
    if (answer === 'applied') continue
    silent.add(remote)
    if (answer === 'failed' && isKnown) isUnknown = true
  }
  return isUnknown ? 'unknown' : 'none'
}

async function ask(round: Round, index: number): Promise<unknown> {
  const { finishTimeoutMs } = round
  round.finishTimeoutMs = askMs
  const ending = await round.call(index, 'finish', async (context) => {
    const timeoutMs = Math.min(askMs, round.timeoutMsOf(index))
    const response = await send(round, index, 'rolled-back', context, timeoutMs, {
      asksState: true,
    })
    return response.status === 'ongoing' ? response.state : response.status
  })
  round.finishTimeoutMs = finishTimeoutMs
  if (ending.kind !== 'done') return 'failed'
  if (ending.result === 'done')
    Object.assign(round.step(index), { status: 'undone', doubt: undefined })
  return ending.result
}
