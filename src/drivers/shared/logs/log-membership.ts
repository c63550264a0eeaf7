/**
 * Membership in a consumer group: partition assignment with fencing and without a leader. Each heartbeat reports the member's
 * partitions and returns its share. A member with too many releases some, and the others take them in their next heartbeat.
 *
 * A partition is active, then revoked, then perhaps lost. Revoking asks its work to return, and the partition is
 * released only after that. It is lost when a heartbeat does not confirm it or its lease passes by the local clock.
 * `createAssignment` applies the heartbeats to the partitions, and `joinGroup` times them and leaves the group.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import { untilNextPollMs } from '../../../core/options/slow-poll.ts'
import { leaseDriftMargin } from '../../../core/ports/lease-store.ts'
import type { JoinOptions, Membership, Partition } from '../../../core/ports/log-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import { backoffMs, withJitterMs } from '../../../core/runtime/backoff.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { batchCommits, openPartition } from './group-partition.ts'
import { type HeldPartition, heldPartitions, isActive, toClaim } from './held-partitions.ts'
import type { HeartbeatResponse, LogEngine, PartitionClaim, PartitionStart } from './log-engine.ts'
import type { LogNotifications } from './log-notifications.ts'
import type { ReadPartition } from './log-reader.ts'

export interface GroupOptions {
  readonly engine: LogEngine
  readonly runtime: Runtime
  readonly log: string
  readonly group: string
  readonly join: JoinOptions
  readonly notifications: LogNotifications
  readonly read: ReadPartition
  work(part: Partition): Promise<void>
}

export interface ClosableMembership extends Membership {
  /** Leaves without waiting for the work. */
  abandon(): Promise<void>
}

/** The partitions of one member, and the work that runs on them. */
interface Assignment {
  /** After the member has left, it renews the revoked partitions whose work still runs, and takes no new ones. */
  heartbeat(hasLeft: () => boolean): Promise<void>
  hasWork(): boolean
  revokeAll(reason: Error): void
  /** Resolves when all work has ended. */
  ended(): Promise<void>
  /** Releases all partitions without waiting for their work. */
  abandon(): Promise<void>
}

/** The pause before releasing a partition whose work ended by itself, so that the work is not restarted in a tight loop. */
const pauseMs = 1_000
/** Applies even with a long lease, so that an outage is noticed soon. */
const heartbeatEveryMsMax = 5_000
const heartbeatBackoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const

const isNotLost = ({ lost }: HeldPartition): boolean => !lost.signal.aborted

function createAssignment(options: GroupOptions, member: string): Assignment {
  const { engine, runtime, log, group, join, read } = options
  const { clock, timers } = runtime
  const { ttlMs, begin, keepUnread = false } = join
  const held = heldPartitions(runtime, log)
  const commit = batchCommits(engine, timers, log, group)
  const partitions = { engine, log, group, begin, keepUnread, read, commit, lose: held.lose }
  const release = createBatcher<PartitionClaim, void>({
    defer: timers.defer,
    sizeMax: 1_000,
    inFlightMax: 1,
    async send(claims) {
      await engine.release(log, group, claims)
      return []
    },
  })

  async function work(part: HeldPartition, start: PartitionStart): Promise<void> {
    const { signal } = part.revoked
    try {
      await options.work(await openPartition(partitions, part, start))
    } catch {
      // The work reports its own errors. Here a failure only frees the partition.
    }
    if (!signal.aborted) await sleep(timers, pauseMs, { signal }).catch(() => {})
    part.revoked.abort(new ClosedError('the work on the partition has ended'))
    // If the release fails, the lease expires.
    await release(toClaim(part)).catch(() => {})
  }

  function renew(
    response: HeartbeatResponse,
    keeps: readonly HeldPartition[],
    untilMs: number,
  ): void {
    for (const part of keeps) {
      if (response.kept.includes(part.number)) part.untilMs = untilMs
      else held.lose(part)
    }
    held.watchDeadlines()
  }

  function accept(response: HeartbeatResponse, untilMs: number): void {
    for (const taken of response.taken) held.add(taken, untilMs, (part) => work(part, taken))
    const reason = new ClosedError(
      'the partition is being reassigned to another member of the group',
    )
    for (const part of held.all().filter(isActive).slice(response.share)) part.revoked.abort(reason)
    held.watchDeadlines()
  }

  return {
    async heartbeat(hasLeft) {
      const sentMs = clock.monotonicMs()
      const all = held.all()
      const isKept = hasLeft() ? isNotLost : isActive
      const keeps = all.filter(isKept)
      const response = await engine.heartbeat(log, group, {
        member,
        ttlMs,
        begin: begin === 'newest' ? 'newest' : 'oldest',
        keeps: keeps.map(toClaim),
        ends: all.filter((part) => !isKept(part)).map(toClaim),
      })
      const untilMs = sentMs + ttlMs * (1 - leaseDriftMargin)
      renew(response, keeps, untilMs)
      if (!hasLeft()) accept(response, untilMs)
      else if (response.taken.length > 0) {
        await engine.release(log, group, response.taken.map(toClaim))
      }
    },
    hasWork: () => held.all().some(isNotLost),
    revokeAll(reason) {
      for (const { revoked } of held.all()) revoked.abort(reason)
    },
    async ended() {
      await Promise.all(held.all().map(({ done }) => done))
      held.stopWatching()
    },
    async abandon() {
      const all = held.all()
      for (const part of all) held.lose(part)
      held.stopWatching()
      if (all.length > 0) await engine.release(log, group, all.map(toClaim)).catch(() => {})
    },
  }
}

export function joinGroup(options: GroupOptions): ClosableMembership {
  const { engine, runtime, log, group, notifications } = options
  const { clock, timers, random } = runtime
  const { ttlMs, outage } = options.join
  const member = random.id('member')
  const assigned = createAssignment(options, member)
  const leaving = new AbortController()
  const changed = notifier(timers)
  const stopListening = notifications.members.add(group, changed.notify)
  const { promise: joined, resolve: resolveJoined } = Promise.withResolvers<void>()

  function untilHeartbeatMs(): number {
    const everyMs = Math.min(ttlMs / 4, heartbeatEveryMsMax)
    if (engine.isPolled) return Math.ceil(untilNextPollMs(clock.monotonicMs(), everyMs))
    return withJitterMs(everyMs, 0.1, random, 'log-member')
  }

  async function run(): Promise<void> {
    const { signal } = leaving
    for (let failures = 0; !signal.aborted;) {
      changed.clear()
      try {
        const heartbeat = assigned.heartbeat(() => signal.aborted)
        await (outage?.track(heartbeat) ?? heartbeat)
        resolveJoined()
        failures = 0
      } catch {
        failures += 1 // `track` has reported it, and a timer watches the leases
      }
      const timeoutMs =
        failures === 0
          ? untilHeartbeatMs()
          : Math.min(ttlMs / 4, backoffMs(heartbeatBackoff, random, 'log-member', failures))
      await changed.wait({ timeoutMs, signal, background: true })
    }
  }
  notifications.listen()
  const running = run()

  /** After this, the other members divide the released partitions among themselves. */
  async function leaveGroup(reason: Error): Promise<void> {
    leaving.abort(reason)
    assigned.revokeAll(reason)
    await running
    stopListening()
    resolveJoined()
    await engine.leave(log, group, member).catch((error: unknown) => outage?.failed(error)) // otherwise the member expires
  }

  /** Only a heartbeat renews a partition. It also counts its sender as a member, which therefore leaves again at once. */
  async function renewUntil(drained: AbortSignal, ended: Promise<void>): Promise<void> {
    void ended.then(changed.notify)
    changed.clear()
    while (assigned.hasWork()) {
      await changed.wait({ timeoutMs: ttlMs / 3, signal: drained, background: true })
      if (drained.aborted || !assigned.hasWork()) return
      // After a failure, the partition or the member expires.
      await assigned.heartbeat(() => true).catch((error: unknown) => outage?.failed(error))
      await engine.leave(log, group, member).catch((error: unknown) => outage?.failed(error))
    }
  }
  let left: Promise<void> | undefined
  return {
    joined,
    async leave(drained) {
      left ??= leaveGroup(new ClosedError('the member is leaving its group'))
      await left
      const ended = assigned.ended()
      if (drained !== undefined) await renewUntil(drained, ended)
      await ended
    },
    async abandon() {
      left ??= leaveGroup(new ClosedError('the logs were closed'))
      const abandoned = assigned.abandon()
      await left
      await abandoned
    },
  }
}
