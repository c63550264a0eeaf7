/**
 * Membership in a consumer group: partition assignment with fencing and without a leader. Each heartbeat reports the member's
 * partitions and returns its share. A member with too many releases some, and the others take them in their next heartbeat.
 */
import { ClosedError } from '../../../errors.ts'
import { leaseDriftMargin } from '../../../ports/lease-store.ts'
import type { JoinOptions, Membership, Partition, Position } from '../../../ports/log-store.ts'
import { backoffMs, spreadMs } from '../../../runtime/backoff.ts'
import { notifier } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { turnBatch } from '../turn-batch.ts'
import { groupCommits, groupPartition } from './group-partition.ts'
import { type HeldPartition, heldPartitions, holdingOf, isActive } from './held-partitions.ts'
import type { Attended, Holding, LogEngine } from './log-engine.ts'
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
  attend(isOver: () => boolean): Promise<void>
  revokeAll(why: Error): void
  /** Resolves when all work has ended. */
  ended(): Promise<void>
  /** Releases all partitions without waiting for their work. */
  abandon(): Promise<void>
}

/** The pause before releasing a partition whose work ended by itself, so that the work is not restarted in a tight loop. */
const pauseMs = 1_000
/** Applies even with a long lease, so that an outage is noticed soon. */
const attendEveryMsMax = 5_000
const attendBackoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const

function assignment(options: GroupOptions, member: string): Assignment {
  const { engine, runtime, log, group, join, read } = options
  const { clock, timers } = runtime
  const { ttlMs, begin } = join
  const held = heldPartitions(runtime, log)
  const commit = groupCommits(engine, timers, log, group)
  const partitions = { engine, log, begin, read, commit, lose: held.lose }
  const release = turnBatch<Holding, void>({
    ...{ defer: timers.defer, sizeMax: 1_000, inFlightMax: 1 },
    async ask(holdings) {
      await engine.release(log, group, holdings)
      return []
    },
  })

  async function work(one: HeldPartition, position: Position | undefined): Promise<void> {
    const { signal } = one.revoked
    try {
      await options.work(await groupPartition(partitions, one, position))
    } catch {
      // The work reports its own errors. Here a failure only frees the partition.
    }
    if (!signal.aborted) await sleep(timers, pauseMs, { signal }).catch(() => {})
    one.revoked.abort(new ClosedError('the work on the partition has ended'))
    // If the release fails, the lease expires.
    await release(holdingOf(one)).catch(() => {})
  }

  function accept(answer: Attended, keeps: readonly HeldPartition[], untilMs: number): void {
    for (const one of keeps) {
      if (answer.kept.includes(one.number)) one.untilMs = untilMs
      else held.lose(one)
    }
    for (const { position, ...holding } of answer.taken) {
      held.add(holding, untilMs, (one) => work(one, position))
    }
    const why = new ClosedError('the partition is being reassigned to another member of the group')
    for (const one of held.all().filter(isActive).slice(answer.share)) one.revoked.abort(why)
    held.watchEnds()
  }

  return {
    async attend(isOver) {
      const beganMs = clock.monotonicMs()
      const all = held.all()
      const keeps = all.filter(isActive)
      const answer = await engine.attend(log, group, {
        ...{ member, ttlMs, begin: begin === 'newest' ? 'newest' : 'oldest' },
        keeps: keeps.map(holdingOf),
        ends: all.filter((one) => !isActive(one)).map(holdingOf),
      })
      if (!isOver()) accept(answer, keeps, beganMs + ttlMs * (1 - leaseDriftMargin))
      else if (answer.taken.length > 0) {
        await engine.release(log, group, answer.taken.map(holdingOf))
      }
    },
    revokeAll(why) {
      for (const { revoked } of held.all()) revoked.abort(why)
    },
    async ended() {
      await Promise.all(held.all().map(({ done }) => done))
      held.stopWatching()
    },
    async abandon() {
      const all = held.all()
      for (const one of all) held.lose(one)
      held.stopWatching()
      if (all.length > 0) await engine.release(log, group, all.map(holdingOf)).catch(() => {})
    },
  }
}

export function joinGroup(options: GroupOptions): ClosableMembership {
  const { engine, runtime, log, group, notifications } = options
  const { timers, random } = runtime
  const { ttlMs, outage } = options.join
  const member = random.id('member')
  const own = assignment(options, member)
  const over = new AbortController()
  const changed = notifier(timers)
  const stopListening = notifications.members.add(group, changed.notify)
  let hasJoined = (): void => {}
  const joined = new Promise<void>((resolve) => {
    hasJoined = resolve
  })

  async function run(): Promise<void> {
    const { signal } = over
    for (let failures = 0; !signal.aborted; ) {
      changed.clear()
      try {
        const attended = own.attend(() => signal.aborted)
        await (outage?.track(attended) ?? attended)
        hasJoined()
        failures = 0
      } catch {
        failures += 1 // `track` has reported it, and a timer watches the leases
      }
      const timeoutMs =
        failures === 0
          ? spreadMs(Math.min(ttlMs / 4, attendEveryMsMax), 0.1, random, 'log-member')
          : Math.min(ttlMs / 4, backoffMs(attendBackoff, random, 'log-member', failures))
      await changed.wait({ timeoutMs, signal, background: true })
    }
  }
  notifications.listen()
  const running = run()

  /** After this, the other members divide the released partitions among themselves. */
  async function leaveGroup(why: Error): Promise<void> {
    over.abort(why)
    own.revokeAll(why)
    await running
    stopListening()
    hasJoined()
    await engine.leave(log, group, member).catch(() => {}) // otherwise the member expires
  }
  let left: Promise<void> | undefined
  return {
    joined,
    async leave() {
      left ??= leaveGroup(new ClosedError('the member is leaving its group'))
      await left
      await own.ended()
    },
    async abandon() {
      left ??= leaveGroup(new ClosedError('the logs were closed'))
      const abandoned = own.abandon()
      await left
      await abandoned
    },
  }
}
