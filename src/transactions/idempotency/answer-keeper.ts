/**
 * Answers in transactions, for one idempotency: keeps them, and forgets them when no attempt can ask for them any more.
 */
import { isHoldfastError } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Joined, Transaction } from '../../ports/transaction.ts'
import { spreadMs } from '../../runtime/backoff.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { KeyAttempt } from './key-attempt.ts'
import { forgetAnswers, keepAnswer } from './transactional-answer.ts'

export type AnswerKeeper = <Tx extends Transaction, Response>(
  tx: Tx,
  id: string,
  attempt: KeyAttempt,
  response: Response,
) => Joined<Tx, Response>

export interface AnswerKeeperOptions {
  readonly node: HoldfastNode
  readonly name: string
  /** Longer than an attempt at the same request can come. */
  readonly keepMs: number
  /** Ends the forgetting. */
  readonly over: AbortSignal
}

const forgetEveryMsMax = 3_600_000

export function answerKeeper({ node, name, keepMs, over }: AnswerKeeperOptions): AnswerKeeper {
  const { clock, random, tasks, timers } = node.runtime
  let isForgetting = false

  /** The node's `database` is the one that the transactions are of; if it has none, they pile up, and this says so. */
  async function forgetForever(): Promise<void> {
    while (!over.aborted) {
      try {
        await forgetAnswers(await node.port('database'), clock.wallMs())
      } catch (error) {
        if (!isHoldfastError(error)) throw error
        if (!over.aborted)
          node.observer.event('answersNotForgotten', { name, error: error.message })
      }
      const everyMs = Math.min(keepMs / 4, forgetEveryMsMax)
      const pauseMs = spreadMs(everyMs, 0.2, random, 'answers-forget')
      await sleep(timers, pauseMs, { signal: over, background: true }).catch(() => {})
    }
  }

  return (tx, id, attempt, response) => {
    const { answeredBefore, record } = attempt
    const forgetAtMs = clock.wallMs() + keepMs
    const place = { id: `${node.namespace}/${id}`, request: record.request, forgetAtMs }
    const kept = keepAnswer(tx, { ...place, answeredBefore, encryption: node.encryption }, response)
    if (!isForgetting) tasks.spawn('answers-forget', forgetForever)
    isForgetting = true
    return kept
  }
}
