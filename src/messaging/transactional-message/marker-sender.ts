/**
 * The sender of half messages whose evidence is a commit marker, written in the user's SQL transaction.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { afterPossibleEffect, throwIfRefusal } from '../../errors/inner-outcome.ts'
import { DeadlineExceededError, InvalidArgumentError } from '../../errors.ts'
import type { Joined, Transaction, TransactionPart } from '../../ports/transaction.ts'
import { join } from '../../primitives/join/join.ts'
import { ensureSchema } from '../../runtime/migrations/sql-target.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { databaseIdentity } from '../outbox/database-identity.ts'
import {
  type HalfSender,
  type HalfState,
  publish,
  type SenderContext,
  storeHalf,
} from './check-back.ts'
import {
  committing,
  forget,
  halfMessageSchema,
  type LocalOutcome,
  localOutcome,
} from './evidence.ts'

export interface HalfMessage {
  /**
   * Writes the commit marker in your transaction. The message is sent if that transaction commits.
   * @throws {DeadlineExceededError} the message was dropped after `timeoutMs`. Roll back your transaction.
   */
  commit<Tx extends Transaction>(tx: Tx): Joined<Tx, void>
}

const outcomeWithinMs = 1_000

/** @param running takes work that outlasts its `send`, so that a stop can wait for it. */
export async function markerSender(
  context: SenderContext,
  stopping: AbortSignal,
  running: Set<Promise<void>>,
): Promise<HalfSender<HalfMessage>> {
  const { node, name, prefix, stored, timeoutMs } = context
  const { runtime, observer } = node
  const sender = `${node.namespace}/${name}`
  const database = await node.port('database')
  await node.nameClaims?.claim('transactional-message', name)
  await ensureSchema(node, database, halfMessageSchema)
  const identity = await databaseIdentity(node, database, stopping)
  const nowMs = (): number => Math.round(runtime.clock.wallMs())

  /** @throws the database's error, after which the outcome is still undecided. */
  const outcomeOfLocal = (half: string): Promise<LocalOutcome> =>
    localOutcome(database, { sender, half }, nowMs())

  /** Call it only after the decision is settled, because other processes may need the marker until then. */
  async function forgetEvidence(half: string): Promise<void> {
    // A leftover row only takes up space.
    await database.run(forget({ sender, half })).catch(() => {})
  }

  /** Sends or drops the message without waiting for the check-back. It never rejects, because the check-back finishes the rest. */
  async function conclude(
    half: string,
    state: HalfState,
    asked: Promise<LocalOutcome>,
  ): Promise<LocalOutcome | undefined> {
    const key = prefix + half
    try {
      const outcome = await asked
      if (outcome === 'committed') await publish(context, state, false)
      await stored.decide(key, outcome)
      if (outcome === 'committed') await forgetEvidence(half)
      return outcome
    } catch (error) {
      const { id } = state
      observer.event('halfMessageDelayed', { name, id, ...errorFields(error) })
      // If this fails too, the check-back comes after `timeoutMs`.
      await stored.request(key, { id: 'check-back', body: null }).catch(() => {})
      return undefined
    }
  }

  /** A transaction that is still open holds up the answer, and its owner may be waiting for `send`. */
  async function concludeUnlessOpen(
    half: string,
    state: HalfState,
  ): Promise<LocalOutcome | 'open' | undefined> {
    let isAnswered = false
    const asked = outcomeOfLocal(half).finally(() => {
      isAnswered = true
    })
    const concluding = conclude(half, state, asked)
    await settledWithin(runtime.timers, outcomeWithinMs, asked)
    if (isAnswered) return concluding
    const left: Promise<void> = concluding.then(() => void running.delete(left))
    running.add(left)
    return 'open'
  }

  async function send(unstored: HalfState, work: (message: HalfMessage) => unknown): Promise<void> {
    const state = { ...unstored, database: identity.id }
    const half = await storeHalf(context, state, timeoutMs)
    let mayCommit = false
    let isOver = false
    const message: HalfMessage = {
      commit: (tx) =>
        join(
          tx,
          function* (dialect): TransactionPart<void> {
            if (isOver) throw tooLate(name, state.id)
            const outcome = yield* committing(
              dialect,
              { sender, half },
              { identity: state.database, at: nowMs() },
            )
            if (outcome === 'elsewhere') {
              throw identity.mismatch(`where the check-back of "${name}" would find nothing`)
            }
            if (outcome === 'rolled-back' || isOver) throw tooLate(name, state.id)
            mayCommit = true
          },
          node.databaseSchema,
        ),
    }
    try {
      throwIfRefusal(await work(message))
    } catch (error) {
      const outcome = await concludeUnlessOpen(half, state)
      isOver = true
      throw outcome === 'rolled-back' || !mayCommit ? error : afterPossibleEffect(error)
    }
    const outcome = await concludeUnlessOpen(half, state)
    isOver = true
    if (outcome === 'open' && mayCommit)
      observer.event('halfMessageStillOpen', { name, id: state.id })
    if (outcome === 'committed' || (outcome !== 'rolled-back' && mayCommit)) return
    throw new InvalidArgumentError(
      `the work of "${name}" returned without committing a transaction with message.commit(tx), so message "${state.id}" is not sent; to send nothing, throw`,
    )
  }

  return {
    send,
    // The absence of a marker in another database proves nothing.
    covers: (state) => (state.database ?? identity.id) === identity.id,
    check: (own) => outcomeOfLocal(own.key.slice(prefix.length)),
    forget: forgetEvidence,
  }
}

function tooLate(name: string, id: string): DeadlineExceededError {
  return new DeadlineExceededError(
    'not-applied',
    `message "${id}" of "${name}" was dropped because its transaction took longer than timeoutMs; roll back the transaction`,
  )
}
