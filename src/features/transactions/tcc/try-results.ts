/**
 * Keeps what a local `try` returned until its `cancel` needs it. The result may be the only handle on the reservation.
 *
 * A result is stored in one of three ways:
 *
 * - `saveResult` stores it during the vote: in the transaction's record, or with many branches under `<gid>/<index>`.
 * - The last result is stored with the decision, which follows at once.
 * - `addLateResults` stores one that the decision may lack. For example, a `try` times out, the transaction rolls back, and
 *   `cancel` runs without a result. Then the `try` returns a reservation id. The branch is put in doubt again with that result,
 *   so the next owner calls `cancel` a second time.
 */

import { errorFields } from '../../../core/errors/describe-error.ts'
import { outcomeOf } from '../../../core/errors/errors.ts'
import { withStoreRetries } from '../../../core/primitives/decision/conditional-write.ts'
import { centuryMs, retainMsDefault } from '../../../core/primitives/decision/decision.ts'
import type { DecisionDocument } from '../../../core/primitives/decision/decision-document.ts'
import { updateDecision } from '../../../core/primitives/decision/update-decision.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { embeddedText, embedText } from '../../../core/values/json/embedded.ts'
import type { Round } from '../coordinator/round.ts'
import type { BranchState, CommitState } from '../coordinator/state.ts'
import { discardedError, isDiscarded } from '../host/listing.ts'

/** With more branches, each result gets its own record. Rewriting the transaction for each would be quadratic. */
const inlineBranchesMax = 32
export const resultSpace = 'commit-result'

export const hasResult = ({ result }: Pick<BranchState, 'result'>): boolean =>
  result !== undefined && result !== null

export async function saveResult(round: Round, index: number): Promise<void> {
  const { node, state } = round
  const step = round.step(index)
  // The decision stores the last result.
  if (state.steps.every(({ status }) => status === 'prepared')) return
  if (state.steps.length <= inlineBranchesMax) return round.save()
  const records = await node.port('records')
  const record = {
    space: resultSpace,
    key: `${state.gid}/${index}`,
    value: embeddedText(step.result),
  }
  await withStoreRetries(node.runtime, () =>
    records.put({ ...record, expected: 'absent', expiresInMs: retainMsDefault }),
  )
}

/** Reads the results that a previous owner stored in their own records. */
export async function loadResults({ node, state }: Round): Promise<void> {
  if (state.steps.length <= inlineBranchesMax) return
  const records = await node.port('records')
  const prefix = `${state.gid}/`
  for (let after: string | undefined = prefix; after?.startsWith(prefix);) {
    const range: { after: string; limit: number } = { after, limit: 200 }
    const page = await withStoreRetries(node.runtime, () => records.list(resultSpace, range))
    for (const { key, value } of page) {
      const step = key.startsWith(prefix) && state.steps[Number(key.slice(prefix.length))]
      if (step) step.result = embedText(value)
    }
    after = page.at(-1)?.key
  }
}

/**
 * Adds results that missed the rollback decision, so that their steps are cancelled again. It waits until the
 * transaction has no owner, and reopens it if it has ended.
 * @param results by the index of the branch.
 */
export async function addLateResults(
  round: Round,
  results: ReadonlyMap<number, unknown>,
): Promise<void> {
  const { node, ownership, id } = round
  const { runtime, signal } = node
  /** `false` while the results are needed, but the transaction is undecided or has an owner. */
  let isDone = false

  function reopen(document: DecisionDocument | undefined): DecisionDocument | undefined {
    const state = document?.state as CommitState | null | undefined
    isDone = true
    // There is nothing to add to if the record has expired or now belongs to another vote. A mixed end is left to the operator.
    if (!document || !state || state.xid !== round.state.xid || state.mixed) return undefined
    const steps = state.steps.map((step, index) => {
      const isLate = results.has(index) && !hasResult(step)
      if (!isLate || step.status === 'skipped') return step
      return { ...step, status: 'prepared', doubt: true, result: results.get(index) }
    })
    if (steps.every((step, index) => step === state.steps[index])) return undefined
    // Its steps would be cancelled without their input.
    if (isDiscarded(document)) throw discardedError(`TCC "${state.name}"`, id)
    // An owner writes its own copy of the state, which would overwrite the results. So they are added only between owners.
    isDone = document.status !== 'open' && document.owner === undefined
    if (!isDone) return undefined
    return { ...document, status: 'resolved', state: { ...state, steps, endedAtMs: undefined } }
  }

  const report = (error: unknown): void =>
    node.observer.event('lateResultNotStored', { name: round.plan.name, id, ...errorFields(error) })
  const due = { dueInMs: 0, wakes: true, expiresInMs: centuryMs }
  for (let pauseMs = 20; !signal.aborted; pauseMs = Math.min(2 * pauseMs, 5_000)) {
    try {
      const records = await node.port('records')
      await updateDecision({ runtime, records }, ownership.key, reopen, due)
      if (isDone) return
    } catch (error) {
      report(error)
      if (outcomeOf(error) === 'invalid') return
    }
    await sleep(runtime.timers, pauseMs, { signal }).catch(() => {}) // the loop ends, and reports it
  }
  report(signal.reason)
}
