/**
 * The leader's check of the quota. It refuses a command before the command is proposed, so members with different quotas, or
 * with none, still apply the same log alike.
 *
 * The state is known only as far as commands have been applied, so each admitted command reserves its predicted growth
 * in `inFlight` until then. A command whose outcome is unknown may still be applied, and keeps its reservation in
 * `late`.
 */
import { isHoldfastError, LimitExceededError, outcomeOf } from '../../../core/errors/errors.ts'
import type { Observer } from '../../../core/observability/observer.ts'
import type { RateAsk } from '../../../core/ports/rate-store.ts'
import type { Addition, RecordWrite, TakeOptions } from '../../../core/ports/record-store.ts'
import type { RaftHost } from '../../../core/protocols/hosts/raft/types.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { WireLeaseRequest } from '../connection/remote-leases.ts'
import { type ClockStamp, type Command, encodeCommand } from '../state-machine/command.ts'
import type { Keyspace } from '../state-machine/keyspace.ts'
import { rateSpace } from '../state-machine/rate-limits.ts'
import type { ClusterMachine } from '../state-machine/state-machine.ts'
import { type HeapBudget, reservedShare } from './heap-budget.ts'
import { overheadBytes, textBytes } from './sizes.ts'

export interface Quota {
  readonly stateBytesMax: number
  /**
   * Calls `propose` if the command fits, and counts its growth until it is applied.
   * @throws {LimitExceededError} It does not fit, and was not proposed.
   */
  admit<Result>(
    command: Command,
    stamp: ClockStamp,
    propose: () => Promise<Result>,
  ): Promise<Result>
  /** @throws {LimitExceededError} The restored part of a backup has filled the heap. */
  requireRestoreCapacity(): void
}

export interface QuotaOptions extends HeapBudget {
  readonly runtime: Runtime
  readonly observer: Observer
  readonly host: RaftHost
  readonly machine: ClusterMachine
}

interface Reservation {
  readonly bytes: number
  readonly addsRecords: boolean
}

/** A proposal that timed out is still in the log, at or before this position. */
interface LateReservation extends Reservation {
  readonly term: number
  readonly index: number
}

const warnEveryMs = 10_000
const sweptSpacesMax = 100

export function createQuota(options: QuotaOptions): Quota {
  const { runtime, observer, host, machine, stateBytesMax, capacityBytes } = options
  /** How far revocations may take the records above the quota. The minimum is for the overhead of their space. */
  const revocationBytes = Math.max(16_384, stateBytesMax / 20)
  const inFlight = { records: 0, other: 0 }
  let late: readonly LateReservation[] = []
  let warnedMs = Number.NEGATIVE_INFINITY

  function count({ bytes, addsRecords }: Reservation, sign: 1 | -1): void {
    inFlight[addsRecords ? 'records' : 'other'] += sign * bytes
  }

  function releaseLate(): void {
    const { term, applied } = host.status()
    const isSettled = (entry: LateReservation): boolean =>
      entry.term !== term || entry.index <= applied
    for (const entry of late.filter(isSettled)) count(entry, -1)
    late = late.filter((entry) => !isSettled(entry))
  }

  /**
   * Whether the command fits into the quota. Beyond that, revocations have an allowance of their own, and what is not a
   * record, such as a lease, may always use `reservedShare` of the quota.
   */
  function fits({ bytes, addsRecords }: Reservation, isRevocation = false): boolean {
    if (late.length > 0) releaseLate()
    const usage = machine.usage()
    const other = usage.other + inFlight.other + bytes
    if (usage.records + inFlight.records + other <= stateBytesMax) return true
    if (isRevocation)
      return usage.records + inFlight.records + bytes <= stateBytesMax + revocationBytes
    return !addsRecords && other <= stateBytesMax * reservedShare
  }

  function refuse(call: string, stamp: ClockStamp): never {
    const stateBytes = machine.sizeBytes()
    const nowMs = runtime.clock.monotonicMs()
    if (nowMs - warnedMs >= warnEveryMs) {
      warnedMs = nowMs
      observer.event('clusterQuotaExceeded', { id: host.id, stateBytes, stateBytesMax })
      runtime.tasks.spawn('free expired state', () => sweep(options, stamp))
    }
    throw new LimitExceededError(
      `"${call}" was refused, because the cluster's state would exceed its quota of ${stateBytesMax} bytes (it has ${stateBytes}). Delete records, or restart the members with a larger stateBytesMax (--state-bytes-max)`,
      { details: { reason: 'quota' } },
    )
  }

  async function reserve<Result>(
    reservation: Reservation,
    propose: () => Promise<Result>,
  ): Promise<Result> {
    count(reservation, 1)
    try {
      const result = await propose()
      count(reservation, -1)
      return result
    } catch (error) {
      const { term, lastIndex: index } = host.status()
      if (outcomeOf(error) === 'unknown') late = [...late, { ...reservation, term, index }]
      else count(reservation, -1)
      throw error
    }
  }

  return {
    stateBytesMax,
    admit(command, stamp, propose) {
      const { call, number } = command
      const rule = Object.hasOwn(growthRules, call) ? growthRules[call] : undefined
      const bytes = rule === undefined ? 0 : growthOf(machine, rule, command, stamp.nowMs)
      if (rule === undefined || !(bytes > 0)) return propose()
      const reservation = { bytes, addsRecords: rule.addsRecords }
      const isRevocation = rule.isRevocation?.(...(command.with as never[]))
      if (fits(reservation, isRevocation)) return reserve(reservation, propose)
      // A retry of a command that was applied only fetches its result, so it cannot grow the state.
      const isRepeat = number != null && machine.state.sessions.hasResult(number)
      return isRepeat ? propose() : refuse(call, stamp)
    },
    requireRestoreCapacity() {
      if (machine.sizeBytes() <= capacityBytes) return
      throw new LimitExceededError(
        `the backup holds more than the ${capacityBytes} bytes of state that fit into the heap of "${host.id}". Start the members with a larger --max-old-space-size, and restore again`,
        { details: { reason: 'quota' } },
      )
    },
  }
}

function growthOf(
  machine: ClusterMachine,
  rule: GrowthRule,
  { in: namespace = '', with: values }: Command,
  nowMs: number,
): number {
  try {
    return rule.bytes(machine.keyspace(namespace), nowMs, ...(values as never[]))
  } catch {
    // The state machine rejects malformed arguments, with a better message.
    return 0
  }
}

/**
 * Client sessions expire only with a command, and the ids of additions only with an addition in their space. While those are
 * refused the leader commits commands that change nothing else: a tick, and additions whose bounds no sum meets.
 */
async function sweep({ host, machine }: QuotaOptions, stamp: ClockStamp): Promise<void> {
  const commands: Command[] = [{ call: 'clock.tick', with: [], stamp }]
  for (const [namespace, { records }] of machine.state.keyspaces.from('')) {
    for (const space of records.spacesWithExpiredIds(stamp.nowMs)) {
      if (commands.length > sweptSpacesMax) break
      const values = [space, 'sweep', { by: 0, min: 1, max: 0 }]
      commands.push({ call: 'records.add', in: namespace, with: values, stamp })
    }
  }
  try {
    for (const command of commands) await host.propose(encodeCommand(command), { timeoutMs: 5_000 })
  } catch (error) {
    // No majority answers, which the Raft transport reports. The next refusal starts over.
    if (!isHoldfastError(error)) throw error
  }
}

interface GrowthRule {
  /** Whether the command adds to the records, which include counters and rate limits. */
  readonly addsRecords: boolean
  /** Whether it revokes access, and so must also work at the quota. */
  isRevocation?(...values: never[]): boolean
  /** It may throw if the arguments are malformed. */
  bytes(space: Keyspace, nowMs: number, ...values: never[]): number
}

/** Stands for the value of a rate limit. */
const rateValue = ' '.repeat(40)

/**
 * Predicts by how much a command would grow the state. Commands that are not listed never count as growing: releases,
 * renewals, deregistrations, and the opening of a client session, without which a client could not delete.
 */
const growthRules: Readonly<Record<string, GrowthRule>> = {
  'leases.acquire': {
    addsRecords: false,
    bytes: ({ leases }, _, request: WireLeaseRequest) => leases.acquireGrowth(request),
  },
  'registry.open': {
    addsRecords: false,
    bytes: (_, __, _ttlMs: number, owner: string) =>
      overheadBytes.registrySession + textBytes(owner),
  },
  'registry.register': {
    addsRecords: false,
    bytes: ({ registry }, _, _session: bigint, key: string, value: string) =>
      registry.registerGrowth(key, value),
  },
  'records.take': {
    addsRecords: false,
    bytes: ({ records }, nowMs, space: string, { limit }: TakeOptions) =>
      records.takeGrowth(space, limit, nowMs),
  },
  'records.put': {
    addsRecords: true,
    bytes: ({ records }, _, write: RecordWrite) => records.putGrowth(write),
  },
  'records.add': {
    addsRecords: true,
    // `deleteAll` of sessions increments a counter in such a space.
    isRevocation: (space: unknown) => String(space).startsWith('session-epoch:'),
    bytes: ({ records }, _, space: string, key: string, { id }: Addition) =>
      records.addGrowth(space, key, id),
  },
  'rates.take': {
    addsRecords: true,
    bytes({ records }, _, requests: RateAsk[][]) {
      let bytes = 0
      for (const { key, cost } of requests.flat()) {
        if (cost === 0 || records.get(rateSpace, key) !== undefined) continue
        const write = { space: rateSpace, key, value: rateValue, expiresInMs: 1 }
        bytes += records.putGrowth({ ...write, expected: 'absent' })
      }
      return bytes
    },
  },
}
