/**
 * One member of a Kafka consumer group. It keeps a library's consumer running, replaces one that fails or falls silent, and
 * lets none join or leave before the work on its partitions has returned.
 *
 * `Member.#run` is a loop over consumers, and each consumer goes through generations of the group. The library drives a
 * generation through `consumerHooks`:
 * 1. `beforeJoin` revokes the partitions, and waits until their work has returned or their lease is over.
 * 2. `beforeSync` notes the time from which the next lease counts.
 * 3. `assigned` creates an `Ownership` (`ownership.ts`), which starts the work.
 * 4. Each accepted `heartbeat` renews that lease, until a rebalance leads back to step 1.
 *
 * A consumer ends when its `ending` signal aborts: after an error, a timeout or a change of the topic. The next one
 * takes over the member id, so the group need not wait for the old member's session to expire.
 */

import {
  ClosedError,
  LeaseLostError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import type { ClosableMembership } from '../../shared/logs/log-membership.ts'
import { responseTimeoutMs } from '../client.ts'
import { misassignmentError, waitForLeaderToLeave } from './foreign-leader.ts'
import {
  type Assignment,
  type ConsumerHooks,
  type GroupConsumer,
  groupError,
  hasCoordinatorMoved,
  isExpelled,
  isRebalancing,
} from './group-client.ts'
import { type Ownership, ownership } from './ownership.ts'
import { type MemberContext, type StartOffsets, startOffsets } from './start-offsets.ts'

/** The default of the broker's `group.max.session.timeout.ms`. */
const sessionMsMax = 1_800_000
/** A member learns of a rebalance from a heartbeat, and the whole group waits for that. */
const heartbeatMs = 500
/** How often the topic is checked for added partitions. */
const topicCheckMs = 5_000
/** Limits both closing the consumer and leaving the group. If they fail, the group waits for the session timeout. */
const leaveTimeoutMs = 2_000
const backoff = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const
/** A coordinator that has moved is reported only after this many failures in a row. */
const quietAttempts = 4
/** Ends a consumer that has not failed. */
const rejoin = Symbol('rejoin')

/** @param ending is aborted with an error or `rejoin` when the consumer must be replaced. */
function consumerHooks(member: Member, ending: AbortController): ConsumerHooks {
  const { plan, sessionMs } = member
  const { clock, timers } = plan.context.runtime
  const { groupId } = plan.address
  const { signal } = ending
  let timeout: Timer | undefined
  let syncMs = Number.NEGATIVE_INFINITY
  signal.addEventListener('abort', () => timeout?.cancel())

  function expectResponse(withinMs: number, request: string): void {
    timeout?.cancel()
    if (signal.aborted) return
    const message = `Kafka has not answered ${request} of the group "${groupId}" for ${withinMs} ms`
    const abort = () => ending.abort(new UnavailableError(message))
    timeout = timers.schedule(withinMs, abort, { background: true })
  }
  // The other half of the session is left for the handlers, and for finding the next coordinator.
  const expectHeartbeat = () =>
    expectResponse(Math.min(sessionMs / 2, responseTimeoutMs), 'a heartbeat')
  const expelledError = (cause?: unknown) =>
    new LeaseLostError(
      `this member lost its partitions in the Kafka group "${groupId}": it missed its heartbeats or a rebalance`,
      { cause },
    )

  function heartbeatFailed(cause: unknown): void {
    if (isRebalancing(cause)) return
    if (isExpelled(cause)) {
      ending.abort(expelledError(cause))
      member.owned?.lose()
      return
    }
    const error = groupError(cause, plan.address)
    if (hasCoordinatorMoved(cause) || outcomeOf(error) === 'invalid') ending.abort(error)
    else member.failed(error)
  }

  expectResponse(responseTimeoutMs, 'the lookup')
  return {
    async beforeJoin() {
      if (signal.aborted) return
      timeout?.cancel()
      await member.release()
      // The rebalance waits for members that have crashed.
      expectResponse(sessionMs + responseTimeoutMs, 'the join')
    },
    beforeSync() {
      syncMs = clock.monotonicMs()
    },
    assigned(assignment) {
      if (signal.aborted) return
      if (assignment.otherTopics.length > 0) {
        member.decline(assignment)
        return ending.abort(misassignmentError(plan.address, assignment))
      }
      expectHeartbeat()
      member.recovered()
      member.own(assignment, syncMs, () => ending.abort(expelledError()))
    },
    heartbeat(response) {
      const sentMs = clock.monotonicMs()
      const { owned } = member
      const isCurrent = () => !signal.aborted && owned !== undefined && owned === member.owned
      const onAccepted = (): void => {
        if (!isCurrent()) return
        expectHeartbeat()
        member.recovered()
        owned?.renew(sentMs)
      }
      response.then(onAccepted, (cause: unknown) => {
        if (isCurrent()) heartbeatFailed(cause)
      })
    },
    failed: (cause) => ending.abort(cause),
  }
}

/** Resolves when the group needs a new assignment, or the signal aborts. Kafka leaves it to the leader to notice. */
async function waitForTopicChange(member: Member, signal: AbortSignal): Promise<void> {
  const { broker, log, context } = member.plan
  let firstId: string | undefined
  while (!signal.aborted) {
    try {
      const { id, partitions } = await untilAborted(broker.identity(log), signal)
      firstId ??= id
      const assigned = member.owned?.assignment.partitionCount ?? partitions
      if (id !== firstId || partitions > assigned) return
    } catch {
      // The readers of the partitions report a topic that cannot be reached.
    }
    // It rejects only when the signal aborts.
    await sleep(context.runtime.timers, topicCheckMs, { signal, background: true }).catch(() => {})
  }
}

export const joinKafkaGroup = (plan: MemberContext): ClosableMembership => new Member(plan).join()

/** The state of a member, which survives when its consumer is replaced. */
class Member {
  readonly plan: MemberContext
  readonly sessionMs: number
  /** The partitions of the current generation. */
  owned: Ownership | undefined
  readonly #starts: StartOffsets
  readonly #stopping = new AbortController()
  /** Includes earlier generations whose handlers are still running. */
  readonly #unfinished = new Set<Ownership>()
  #declined: Assignment | undefined
  #consumer: GroupConsumer | undefined
  #consumerClosed: Promise<void> = Promise.resolve()
  #failures = 0
  #onStarted = (): void => {}

  constructor(plan: MemberContext) {
    this.plan = plan
    this.sessionMs = Math.min(plan.join.ttlMs, sessionMsMax)
    this.#starts = startOffsets(plan)
  }

  join(): ClosableMembership {
    const joined = new Promise<void>((resolve) => {
      this.#onStarted = resolve
    })
    const left = this.#run()
    return {
      joined,
      leave: async () => {
        this.#stopping.abort(new ClosedError('the member is leaving its group'))
        await Promise.all([
          this.release(),
          left,
          ...[...this.#unfinished].map(({ ended }) => ended),
        ])
      },
      abandon: async () => {
        this.#stopping.abort(new ClosedError('the logs were closed'))
        for (const held of this.#unfinished) held.lose()
        await left
      },
    }
  }

  own(assignment: Assignment, sentMs: number, expired: () => void): void {
    if (this.owned !== undefined) return // the same generation, announced twice
    const { plan, sessionMs } = this
    const options = { plan, starts: this.#starts, sessionMs, started: this.#onStarted, expired }
    const held = ownership(options, assignment)
    this.owned = held
    this.#unfinished.add(held)
    void held.ended.then(() => this.#unfinished.delete(held))
    held.renew(sentMs)
  }

  /** The next join waits until the leader that made this assignment has gone. */
  decline(assignment: Assignment): void {
    this.#declined = assignment
  }

  async release(): Promise<void> {
    this.owned = undefined
    const reason: Error =
      this.#stopping.signal.reason ?? new ClosedError('the group is rebalancing')
    await Promise.all([...this.#unfinished].map((held) => held.release(reason)))
  }

  failed(error: unknown): void {
    this.plan.join.outage?.failed(error)
  }

  recovered(): void {
    this.#failures = 0
    this.plan.join.outage?.recovered()
  }

  async #run(): Promise<void> {
    const { coordinator, address } = this.plan
    const { timers, random } = this.plan.context.runtime
    const { signal } = this.#stopping
    while (!signal.aborted) {
      const reason = await this.#consume().catch((error: unknown) => error)
      // A coordinator that moves is no outage, unless that lasts.
      const isRoutine =
        reason === rejoin || (this.#failures < quietAttempts && hasCoordinatorMoved(reason))
      if (!isRoutine && !signal.aborted) this.failed(groupError(reason, address))
      this.#failures += 1
      await this.release()
      const pauseMs = backoffMs(backoff, random, 'kafka-member', this.#failures)
      // It rejects only when the member leaves.
      await sleep(timers, pauseMs, { signal, background: true }).catch(() => {})
    }
    this.#onStarted()
    await settledWithin(timers, leaveTimeoutMs, this.#consumerClosed)
    const memberId = this.#consumer?.memberId()
    if (memberId !== undefined)
      await settledWithin(timers, leaveTimeoutMs, coordinator.leave(memberId))
    coordinator.close()
  }

  /**
   * Runs one consumer.
   * @throws The reason why it ended.
   */
  async #consume(): Promise<never> {
    const { client, address } = this.plan
    const stopping = this.#stopping.signal
    if (this.#declined !== undefined) await this.#stayOut(this.#declined)
    await untilAborted(this.#starts.prepare(), stopping)
    stopping.throwIfAborted()
    const ending = new AbortController()
    const end = () => ending.abort(rejoin)
    stopping.addEventListener('abort', end)
    try {
      const memberId = this.#consumer?.memberId()
      const settings = { sessionMs: this.sessionMs, heartbeatMs, memberId }
      this.#consumer = client.consumer(address, settings, consumerHooks(this, ending))
      await waitForTopicChange(this, ending.signal)
    } finally {
      end()
      stopping.removeEventListener('abort', end)
      if (this.#consumer !== undefined) this.#consumerClosed = this.#consumer.close()
    }
    throw ending.signal.reason
  }

  /** Leaves the group until the leader that made a wrong assignment has gone. */
  async #stayOut(assignment: Assignment): Promise<void> {
    const { signal } = this.#stopping
    if (this.#consumer !== undefined)
      await untilAborted(this.plan.coordinator.leave(assignment.memberId), signal)
    this.#consumer = undefined
    await waitForLeaderToLeave(this.plan, assignment, signal)
    this.#declined = undefined
  }
}
