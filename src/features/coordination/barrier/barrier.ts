/**
 * A reusable distributed barrier: no party continues until all have arrived. The next arrival after a complete round starts a
 * new one.
 *
 * Each waiting party holds a lease, and checks its neighbour's. If one crashes, the round fails for all with `lease-lost`, and
 * they can enter again. For a double barrier, use two keys, such as `2026/begin` and `2026/end`.
 */

import {
  type ClosedError,
  ConfigurationError,
  LeaseLostError,
} from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { type Optional, withDefault } from '../../../core/options/defaults.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkSignalOption } from '../../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import {
  type HeldLease,
  type LeaseHolder,
  leaseHolder,
} from '../../../core/primitives/lease/lease-holder.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { anySignal, onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { scheduleTimeout, settledWithin } from '../../../core/runtime/sleep.ts'
import { scopedKey } from '../ids/tool-part.ts'
import { ttlMsDefault } from '../lock/options.ts'
import { type BarrierRecord, breakRound, joinRound, leaveRound, roundState } from './rounds.ts'
import { abortError, awaitRecord, changeRecord } from './shared-record.ts'

const names = optionNames<BarrierOptions>({ parties: true, ttlMs: true }, { count: 'parties' })

export interface BarrierOptions {
  /** The number of calls of `enter` that complete a round. While the parties of a round disagree, the largest value applies. 1 to 100. */
  readonly parties: number
  /**
   * How long after a waiting party crashes its lease expires, which fails the round. From the engine's minimum to
   * 3_600_000.
   * @defaultValue 30_000
   */
  readonly ttlMs: number
}

/** A reusable barrier. Each key has its own rounds. */
export interface Barrier {
  /**
   * Resolves when all parties have entered. Aborting `signal` before then withdraws this party, and the others keep waiting.
   * @param key 1 to 200 characters.
   * @throws {LeaseLostError} a waiting party crashed, or this one was paused for longer than `ttlMs`.
   * @throws {OutcomeUnknownError} `signal` aborted, and the engine did not confirm the withdrawal within a second.
   */
  enter(key: string, options?: Waiting): Promise<void>
}

const space = 'barrier'
const retainMs = 604_800_000
/** How long an aborted party waits to learn whether it has withdrawn or passed. */
const withdrawMs = 1_000

/**
 * Defines a distributed barrier: each caller of `enter` waits until `parties` callers have entered the same key.
 *
 * If a waiting party crashes, the others get `lease-lost` instead of waiting indefinitely.
 *
 * @example
 * const stocktake = barrier(node, 'stocktake', { parties: 3, ttlMs: 10_000 })
 * await stocktake.enter('2026')
 */
export function barrier(
  node: HoldfastNode,
  name: string,
  given: Optional<BarrierOptions, 'ttlMs'>,
): Barrier {
  const options = withDefault(given, 'ttlMs', ttlMsDefault)
  requireNode(node)
  requireText('name of the barrier', name, 100)
  requireObject(`options of the barrier "${name}"`, options, ['parties'])
  const { parties, ttlMs } = options
  requireInteger(`parties of the barrier "${name}"`, parties, 1, 100)
  requireInteger(`ttlMs of the barrier "${name}"`, ttlMs, 1, 3_600_000)
  checkOptionNames(node, `the barrier "${name}"`, options, names)
  return node.part('barrier', name, options, () => createBarrier(node, name, options))
}

function createBarrier(
  node: HoldfastNode,
  name: string,
  { parties, ttlMs }: BarrierOptions,
): Barrier & Part {
  const { runtime, observer } = node
  const subject = `the barrier "${name}"`
  const call = `enter() of ${subject}`
  const entries = new Set<Promise<void>>()
  const { running: part, stopping } = createLifecycle(subject, {
    // Waiting parties withdraw before their leases end, or the others would take the stop for a crash.
    drain: (drainMs) => settledWithin(runtime.timers, drainMs, Promise.allSettled(entries)),
    close: (reason) => holder?.close(reason as ClosedError),
  })
  const pollOutage = trackOutage(node, { task: `the wait for ${subject}`, signal: part.signal })
  let holder: LeaseHolder | undefined

  async function open(): Promise<LeaseHolder> {
    const store = await node.port('leases')
    stopping.throwIfAborted()
    holder ??= leaseHolder(runtime, store, { ttlMs, observer, subject })
    return holder
  }

  async function arriveAndWait(key: string, party: string, signal: AbortSignal): Promise<void> {
    const address = { space, key: scopedKey(name, key) }
    const records = await node.port('records')
    const leases = await node.port('leases')
    const change = (next: (record: BarrierRecord) => BarrierRecord | undefined) =>
      changeRecord<BarrierRecord>(
        runtime,
        records,
        address,
        (before) => {
          const value = next(before ?? { rounds: [] })
          const wakes = value?.rounds[0]?.state !== 'open'
          return value && { value, expiresInMs: retainMs, wakes, isAwaited: true }
        },
        part.signal,
      )
    async function breakIfCrashed(waiting: string | undefined): Promise<void> {
      if (waiting === undefined || waiting === party) return
      if ((await leases.read(`barrier/${waiting}`)).length > 0) return
      await change((record) => breakRound(record, waiting))
    }
    // If all waiting parties have crashed, none was left to notice it, and they must not count towards this round.
    const [latest] = (await change(() => undefined))?.rounds ?? []
    if (latest?.state === 'open') await breakIfCrashed(latest.here[0])
    if (signal.aborted) throw abortError(signal)
    const newId = (): string => runtime.random.id('barrier-round').slice(0, 16)
    const joined = await change((record) => joinRound(record, party, parties, newId))
    let round = joined?.rounds.find(({ here }) => here.includes(party))
    const id = round?.id
    let state = roundState(joined, id, joined)
    const other = Object.values(round?.wanted ?? {}).find((count) => count !== parties)
    if (other !== undefined) observer.event('partiesDiffer', { name, key, parties, other })

    function hasEnded(record: BarrierRecord | undefined): boolean {
      state = roundState(record, id, joined)
      round = record?.rounds.find((candidate) => candidate.id === id)
      return state !== 'open'
    }
    async function checkNeighbour(): Promise<void> {
      const arrived = round?.here ?? []
      await breakIfCrashed(arrived[(arrived.indexOf(party) + 1) % arrived.length])
    }
    const waitsLong = (): void =>
      observer.event('partiesMissing', { name, key, parties, arrived: round?.here.length })

    try {
      const waitOptions = {
        pollMs: ttlMs / 2,
        outage: pollOutage,
        signal,
        onPoll: checkNeighbour,
        waitsLong,
      }
      if (state === 'open') await awaitRecord(runtime, records, address, hasEnded, waitOptions)
    } catch (error) {
      hasEnded(await change((record) => leaveRound(record, party)))
      // If the last party arrived first, the others have passed, and so does this one.
      if (state !== 'complete' || !round?.here.includes(party)) throw error
    }
    if (state !== 'complete') throw incompleteRoundError(key, state)
    if (round === undefined || round.here.length >= parties) return
    throw new ConfigurationError(
      `the key "${key}" of ${subject} was opened after ${round.here.length} of ${parties} parties, by a process with a lower value of parties; use one value in all processes`,
    )
  }

  async function takePart(
    key: string,
    party: string,
    lease: HeldLease,
    signals: readonly AbortSignal[],
  ): Promise<void> {
    try {
      await arriveAndWait(key, party, anySignal([stopping, lease.signal, ...signals]))
    } catch (error) {
      lease.assertHeld()
      throw error
    } finally {
      await lease[Symbol.asyncDispose]()
    }
  }

  /** Lets the caller leave `withdrawMs` after its signal has aborted. The withdrawal goes on. */
  async function limitWithdrawal(entry: Promise<void>, signal: AbortSignal): Promise<void> {
    const overdue = new AbortController()
    let timer: Timer | undefined
    function startTimer(): void {
      timer = scheduleTimeout(runtime.timers, withdrawMs, () => overdue.abort(signal.reason))
    }
    const unlisten = onAbort(signal, startTimer)
    if (signal.aborted) startTimer()
    try {
      await limitCall(
        runtime,
        { subject: call, signal: overdue.signal, outcome: 'unknown' },
        () => entry,
      )
    } finally {
      unlisten()
      timer?.cancel()
    }
  }

  return {
    async enter(key, waitOptions) {
      requireText(`key of the barrier "${name}"`, key, 200)
      requireOptions('options', waitOptions)
      checkSignalOption(node, call, waitOptions)
      const signal = waitOptions?.signal
      const party = runtime.random.id('barrier-party').slice(0, 16)
      const leases = await limitCall(
        runtime,
        { subject: call, signal, outcome: 'not-applied' },
        open,
      )
      const lease = await leases.acquire(`barrier/${party}`, { signal })
      const entry = takePart(key, party, lease, signal ? [signal] : []).finally(() =>
        entries.delete(entry),
      )
      entries.add(entry)
      await (signal ? limitWithdrawal(entry, signal) : entry)
    },
    ...part,
    async start() {
      await open()
    },
  }
}

function incompleteRoundError(key: string, state: string): LeaseLostError {
  return new LeaseLostError(
    state === 'broken'
      ? `a party of the barrier key "${key}" crashed before all had arrived; enter again`
      : `the round of the barrier key "${key}" has ended, and is no longer stored, so it may not have been complete`,
  )
}
