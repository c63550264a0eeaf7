/**
 * The sender of half messages whose evidence is a commit marker, written in the user's SQL transaction.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { DeadlineExceededError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  afterPossibleEffect,
  markCrossed,
  throwIfRefusal,
} from '../../../core/errors/inner-outcome.ts'
import type { Joined, Transaction, TransactionPart } from '../../../core/ports/transaction.ts'
import { CallSlots } from '../../../core/primitives/calls/call-slots.ts'
import { onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { loadStoredId } from '../../../core/sql/database-identity/stored-id.ts'
import { join } from '../../../core/sql/join/join.ts'
import {
  awaitBriefly,
  type HalfSender,
  type HalfState,
  leaveRunning,
  publish,
  type SenderContext,
  storeHalfMessage,
} from './check-back.ts'
import {
  deleteMarker,
  halfMessageSchema,
  type LocalOutcome,
  resolveLocalOutcome,
  writeCommitMarker,
} from './commit-marker.ts'

export interface HalfMessage {
  /**
   * Writes the commit marker in your transaction. The message is sent if that transaction commits.
   * @throws {DeadlineExceededError} the message was dropped after `timeoutMs`. Roll back your transaction.
   */
  commit<Tx extends Transaction>(tx: Tx): Joined<Tx, void>
}

const outcomeWithinMs = 1_000
/** Kept low, because each check may block on an open transaction while it holds one of the user's connections. */
const checksInFlightMax = 4

export async function createMarkerSender(
  context: SenderContext,
  stopping: AbortSignal,
): Promise<HalfSender<HalfMessage>> {
  const { node, name, prefix, stored, timeoutMs } = context
  const { runtime, observer } = node
  const sender = `${node.namespace}/${name}`
  const database = await node.port('database')
  await node.nameClaims?.claim('transactional-message', name)
  await ensureSchema(node, database, halfMessageSchema)
  const identity = await loadStoredId(node, database, stopping)
  // The runner bounds the waiters.
  const checkSlots = new CallSlots(node, {
    name: `check-back/${name}`,
    concurrency: checksInFlightMax,
    waitingMax: Number.POSITIVE_INFINITY,
  })
  onAbort(stopping, () => checkSlots.queue.close())
  const nowMs = (): number => Math.round(runtime.clock.wallMs())

  /** @throws the database's error, after which the outcome is still undecided. */
  const resolveOutcome = (half: string): Promise<LocalOutcome> =>
    resolveLocalOutcome(database, { sender, half }, nowMs())

  /** Call it only after the decision is settled, because other processes may need the marker until then. */
  async function removeMarker(half: string): Promise<void> {
    // A leftover row only takes up space.
    await database.run(deleteMarker({ sender, half })).catch(() => {})
  }

  /** Sends or drops the message without waiting for the check-back. It never rejects, because the check-back finishes the rest. */
  async function conclude(
    half: string,
    state: HalfState,
    pendingOutcome: Promise<LocalOutcome>,
  ): Promise<LocalOutcome | undefined> {
    const key = prefix + half
    try {
      const outcome = await pendingOutcome
      if (outcome === 'committed') await publish(context, state, false)
      const decided = await stored.decide(key, outcome)
      // A check-back that has sent the message deletes its marker, so a missing marker alone proves no rollback.
      if (outcome !== 'committed' && decided?.outcome !== 'committed') return outcome
      await removeMarker(half)
      return 'committed'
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
    let isResolved = false
    const pendingOutcome = resolveOutcome(half).finally(() => {
      isResolved = true
    })
    const concluding = conclude(half, state, pendingOutcome)
    await settledWithin(runtime.timers, outcomeWithinMs, pendingOutcome)
    if (!isResolved) {
      leaveRunning(context, concluding)
      return 'open'
    }
    if (!context.isRemote) return concluding
    const resolved = await pendingOutcome.catch(() => {}) // `conclude` reports it
    if (resolved !== 'committed') return concluding
    await awaitBriefly(context, concluding)
    return resolved
  }

  async function send(unstored: HalfState, work: (message: HalfMessage) => unknown): Promise<void> {
    const state = { ...unstored, database: identity.id }
    const half = await storeHalfMessage(context, state, timeoutMs)
    /** The marker is in the user's transaction. */
    let mayCommit = false
    let hasEnded = false
    const message: HalfMessage = {
      commit: (tx) =>
        join(
          tx,
          function* (dialect): TransactionPart<void> {
            if (hasEnded) throw tooLateError(name, state.id)
            const outcome = yield* writeCommitMarker(
              dialect,
              { sender, half },
              { identity: state.database, at: nowMs() },
            )
            if (outcome === 'elsewhere') {
              throw identity.mismatch(`where the check-back of "${name}" would find nothing`)
            }
            if (outcome === 'rolled-back' || hasEnded) throw tooLateError(name, state.id)
            mayCommit = true
          },
          node.databaseSchema,
        ),
    }
    try {
      throwIfRefusal(await work(message))
    } catch (error) {
      const outcome = await concludeUnlessOpen(half, state)
      hasEnded = true
      throw outcome === 'rolled-back' || !mayCommit
        ? markCrossed(error)
        : afterPossibleEffect(error)
    }
    const outcome = await concludeUnlessOpen(half, state)
    hasEnded = true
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
    checksInFlightMax,
    check: ({ key }) => checkSlots.run({}, () => resolveOutcome(key.slice(prefix.length))),
    forget: removeMarker,
  }
}

function tooLateError(name: string, id: string): DeadlineExceededError {
  return new DeadlineExceededError(
    'not-applied',
    `message "${id}" of "${name}" was dropped because its transaction took longer than timeoutMs; roll back the transaction`,
  )
}
