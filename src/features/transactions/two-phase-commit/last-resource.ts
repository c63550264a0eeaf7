/**
 * The logging last resource optimisation. When all others are prepared, one database that cannot prepare commits its work
 * together with a decision record. A recovery that finds no such record writes one for a rollback.
 */

import { isEndedByWork } from '../../../core/errors/ended-transaction.ts'
import { ConfigurationError, InvalidArgumentError, isRefusal } from '../../../core/errors/errors.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { embedText, sortedText } from '../../../core/values/json/embedded.ts'
import type { Arbiter } from '../coordinator/protocol.ts'
import type { Round } from '../coordinator/round.ts'
import type { StepContext } from '../steps/step.ts'
import type { Resources } from './resources.ts'

const resultLengthMax = 16_384

export function lastResourceArbiter(resources: Resources, round: Round): Arbiter | undefined {
  if (resources.last === undefined) return undefined
  const { store, run } = resources.last
  const { encryption } = round.node
  const index = round.plan.steps.length - 1
  const step = round.step(index)
  const key = (): string => resources.keyOf(round.state.xid)
  const identify = () => store.note('identity', round.node.runtime.random.id('last-resource'))

  async function commit(context: StepContext<unknown>): Promise<void> {
    const input = await round.input()
    const committing = store.commit(key(), (tx) => {
      const result = run(input, { ...context, tx })
      if (isRefusal(result)) throw result
      // The error below stands for a rejection.
      if (catchRejection(result, () => {})) {
        throw new InvalidArgumentError('it returned a promise; expected synchronous work on SQLite')
      }
      const text = sortedText(
        'its result',
        round.plan.steps[index]?.values.encode(result),
        resultLengthMax,
      )
      return encryption.encrypt(text, ['branch', key()])
    })
    await committing.catch((error: unknown) => {
      if (isEndedByWork(error)) round.markEndedByStep(index)
      throw error
    })
  }

  return {
    identify,
    async propose(outcome) {
      if (outcome === 'committed') await round.vote(index, 'run', commit)
      else if ((await identify()) !== round.state.arbiter) {
        throw new ConfigurationError(
          `step "${step.name}" ran on another SQLite file, and only that one knows the decision`,
        )
      }
      // The record of a commit is the step's result as JSON, so it cannot equal this word.
      const record = await store.note(key(), 'rolled-back')
      if (record === 'rolled-back') return record
      step.result = embedText(encryption.decrypt(record, ['branch', key()]))
      step.status = 'done'
      return 'committed'
    },
  }
}
