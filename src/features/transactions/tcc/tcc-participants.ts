/**
 * The two phases of one TCC transaction.
 */

import { isRefusal, LeaseLostError } from '../../../core/errors/errors.ts'
import { checkResponse } from '../../../core/errors/http-response.ts'
import type { Participants } from '../coordinator/protocol.ts'
import type { Round } from '../coordinator/round.ts'
import { voteStep } from '../coordinator/step-branches.ts'
import type { StepContext } from '../steps/step.ts'
import { addLateResults, hasResult, loadResults, saveResult } from './try-results.ts'

const resultLengthMax = 16_384

type Handler = (input: unknown, context: StepContext<unknown>) => unknown

export type TccHandlers = Readonly<Record<'try' | 'confirm' | 'cancel', Handler>> & {
  readonly parallel?: boolean
}

export function tccParticipants(steps: readonly TccHandlers[], round: Round): Participants {
  const handlersOf = (index: number) => steps[round.step(index).parent ?? index] as TccHandlers
  const results = new Map<number, unknown>()

  async function reserve(index: number): Promise<void> {
    let returned: unknown
    const ending = await round.vote(index, 'try', async (context) => {
      // A query builder of Knex or Drizzle runs again each time it is awaited.
      returned = Promise.resolve(handlersOf(index).try(await round.inputOf(index), context))
      return returned
    })
    const step = round.step(index)
    // Only a refusal says that nothing is reserved: a try that failed may have got halfway.
    if (ending === 'refused') step.doubt = undefined
    else if (ending !== 'done') round.onLateWork?.(awaitLateResult(index, returned))
    else if (hasResult(step)) {
      results.set(index, step.result)
      await saveResult(round, index)
    }
  }

  /** A try goes on after its timeout, or after another step has voted against. */
  async function awaitLateResult(index: number, returned: unknown): Promise<void> {
    let result: unknown
    try {
      const value = checkResponse(await returned)
      if (isRefusal(value) || !hasResult({ result: value })) return
      result = round.definitionOf(index)?.values.encode(value)
      if (JSON.stringify(result).length > resultLengthMax) return
    } catch {
      return // the try is already reported as failed, and has no result to store
    }
    await addLateResults(round, new Map([[index, result]]))
  }

  return {
    async vote() {
      const tries: Promise<void>[] = []
      for (const [index, { parallel }] of steps.entries()) {
        const earlier = Promise.all(parallel ? [] : tries)
        tries.push(earlier.then(() => voteStep(round, index, reserve)))
      }
      await Promise.all(tries)
    },
    resume: () => loadResults(round),
    async finish(index, outcome, context) {
      const step = round.step(index)
      if ('result' in step)
        Object.assign(context, { result: round.plan.inputValues.decode(step.result) })
      const phase = outcome === 'committed' ? 'confirm' : 'cancel'
      const returned = await handlersOf(index)[phase](await round.inputOf(index), context)
      if (isRefusal(checkResponse(returned))) throw returned
      return outcome
    },
    close() {
      // This owner lost the transaction, so its successor may lack the last results.
      const isLost =
        round.ownership.outcome === undefined || round.ownership.stopped instanceof LeaseLostError
      if (isLost && results.size > 0) round.onLateWork?.(addLateResults(round, results))
    },
  }
}
