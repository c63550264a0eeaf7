/**
 * The check-back of half messages: once a local transaction has had its time, any process asks its database what became
 * of it, and sends the message or drops it. The sender itself does the same as soon as its work is over.
 */
import { errorFields, errorText } from '../../errors/describe-error.ts'
import { isHoldfastError, isRefusal, outcomeOf } from '../../errors.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { Ownership } from '../../primitives/decision/decision-contract.ts'
import type { DecisionKind } from '../../primitives/decision/decision-runner.ts'
import { redriveRequest } from '../../primitives/decision/parked-decisions.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import type { Destination } from '../outbox/destination.ts'
import { sendStored } from '../outbox/stored-message.ts'
import { forget, type LocalOutcome, localOutcome } from './evidence.ts'

/** As it is stored. */
export interface HalfState {
  /** The message's own; one id may have several half messages, one for each attempt to send. */
  readonly id: string
  /** Payload and options, as in an outbox. */
  readonly message: string
  /** Wall clock. */
  readonly atMs: number
  readonly failures: number
  /** Known to be committed: its evidence is needed no more. */
  readonly isCommitted?: true
  /** Why its destination will never take it. It waits for an operator. */
  readonly reason?: string
}

export interface Site {
  readonly node: HoldfastNode
  readonly name: string
  /** Namespace and name. */
  readonly sender: string
  /** Of the records' keys. */
  readonly prefix: string
  readonly to: Destination<unknown>
  readonly database: DatabaseStore
}

export type HalfKind = DecisionKind<HalfState, LocalOutcome>

/** Each may wait for a transaction that is about to commit, on a connection that the user's own work needs, too. */
const inFlightMax = 4
const ttlMs = 10_000
const pauseAfterFailure = { baseMs: 1_000, capMs: 600_000, jitter: 'equal' } as const

const nowMs = ({ node }: Site): number => Math.round(node.runtime.clock.wallMs())

/** @throws what the database says: it is not known yet. */
export async function outcomeOfLocal(site: Site, half: string): Promise<LocalOutcome> {
  return localOutcome(site.database, { sender: site.sender, half }, nowMs(site))
}

/** Safe to repeat: its destination remembers the id, and when it was cancelled. */
export async function publish(
  site: Site,
  { id, message, atMs }: HalfState,
  mayRepeat: boolean,
): Promise<void> {
  await sendStored(site.node, site.to, { id, message, at: atMs }, mayRepeat)
}

/** Only once the decision is settled: until then others may have to read it. */
export async function forgetEvidence({ database, sender }: Site, half: string): Promise<void> {
  // A row that stays takes room, and nothing else.
  await database.run(forget({ sender, half })).catch(() => {})
}

export function checkBack(site: Site): HalfKind {
  const { node, name, prefix, to } = site
  const { observer, runtime } = node

  async function putOff(
    own: Ownership<HalfState, LocalOutcome>,
    before: HalfState,
    error: unknown,
  ): Promise<void> {
    const answered = own.requests.map((request) => request.id)
    const { id } = before
    const text = errorText(error)
    if (before.isCommitted && isFinal(error)) {
      await own.giveUp({ state: { ...before, reason: text }, answered })
      observer.event('halfMessageParked', { name, id, to: to.name, ...errorFields(error) })
      node.emit('transactionParked', { name, id, step: 'send' })
      return
    }
    const failures = before.failures + 1
    const pauseMs = backoffMs(pauseAfterFailure, runtime.random, 'half-message-pause', failures)
    const dueInMs = Math.ceil(pauseMs)
    await own.giveUp({ state: { ...before, failures }, answered, dueInMs })
    observer.event('halfMessageDelayed', { name, id, ...errorFields(error), retryMs: dueInMs })
  }

  return {
    prefix,
    concurrency: inFlightMax,
    ttlMs,
    accepts: () => true,
    async work(own) {
      const half = own.key.slice(prefix.length)
      const { reason, ...unparked } = own.state
      let state: HalfState = unparked
      if (reason !== undefined && !own.requests.some(({ id }) => id === redriveRequest)) {
        return own.giveUp({ state: own.state, answered: own.requests.map(({ id }) => id) })
      }
      let outcome: LocalOutcome = 'committed'
      try {
        if (!state.isCommitted) outcome = await outcomeOfLocal(site, half)
        if (outcome === 'committed') {
          state = { ...state, isCommitted: true }
          await publish(site, state, true)
        }
      } catch (error) {
        return putOff(own, state, error)
      }
      const { won } = await own.settle(outcome, state)
      if (outcome === 'committed') await forgetEvidence(site, half)
      else if (won) observer.event('halfMessageRolledBack', { name, id: state.id })
    },
  }
}

/** Its destination will not take it later either. One that is not defined here may be known to others. */
function isFinal(error: unknown): boolean {
  if (isHoldfastError(error) && error.code === 'configuration') return false
  return isRefusal(error) || outcomeOf(error) === 'invalid'
}
