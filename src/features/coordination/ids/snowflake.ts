/**
 * Snowflake ids: 64 bits that grow with time, made without a call of the store.
 *
 *      0   41 bits: milliseconds since 2025, until 2094   10 bits: worker number   12 bits: number in the millisecond
 *
 * They are bigints below 2^63. Sent as JSON numbers they would lose their last digits: send them as text.
 */

import { ClosedError, UnavailableError } from '../../../core/errors/errors.ts'
import { requireNode, requireText } from '../../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { createToolPart, requireDurableRecords, scopedKey } from './tool-part.ts'
import { createWorkerReservations, type WorkerReservation } from './worker-reservations.ts'

/**
 * Unique 64-bit ids that increase within each process. Between processes, they are ordered as well as the clocks agree.
 */
export interface Snowflake {
  /**
   * Returns the next id. Send it as a string, because a JSON number loses digits.
   * @throws `unavailable`: the clock went back by more than a minute, or a new reservation is needed and the engine is
   * unavailable.
   */
  next(): Promise<bigint>
}

const epochMs = 1_735_689_600_000
const workersMax = 1_024
const perMsMax = 4_096
/** How far ids may be ahead of the clock: when it is set back, or more are asked for than fit into a millisecond. */
const aheadMaxMs = 60_000
/** Callers do not notice a store outage of up to half this time. */
const reserveMsDefault = 60_000
/** A stop waits no longer for the release of its worker number, which also expires by itself. */
const releaseMs = 1_000

/**
 * Defines a generator of snowflake ids: 64-bit ids that sort by time and need no round trip for each id.
 *
 * Worker numbers are assigned automatically. Ids stay unique when clocks jump or a process is paused.
 *
 * @example
 * const orderIds = snowflake(node, 'order')
 * const id = String(await orderIds.next())
 */
export function snowflake(node: HoldfastNode, name: string): Snowflake {
  requireNode(node)
  requireText('name of the snowflake', name, 100)
  return node.part('snowflake', name, {}, () => createSnowflake(node, name))
}

function createSnowflake(node: HoldfastNode, name: string): Snowflake & Part {
  const title = `snowflake "${name}"`
  let ids: SnowflakeIds | undefined
  async function open(): Promise<SnowflakeIds> {
    const records = await requireDurableRecords(node, title)
    ids ??= snowflakeIds(node.runtime, records, {
      name,
      outage: trackOutage(node, { task: `the reservation of the ${title}`, signal: node.signal }),
    })
    return ids
  }
  return createToolPart(
    title,
    (requireOpen) => ({
      async next() {
        requireOpen()
        return (ids ?? (await open())).next()
      },
    }),
    open,
    {
      async drain(drainMs) {
        if (ids === undefined) return
        await settledWithin(node.runtime.timers, Math.min(drainMs, releaseMs), ids.close())
      },
    },
  )
}

export interface SnowflakeIds extends Snowflake {
  /** Frees the worker number. No id is issued afterwards. */
  close(): Promise<void>
}

export interface SnowflakeIdsOptions {
  readonly name: string
  /** How many worker numbers are in use. Default 1_024, all that fit. */
  readonly workers?: number
  /** How far ahead of its clock a process reserves time. Default 60_000. */
  readonly reserveMs?: number
  /** Tracks failures of background reservations. */
  readonly outage?: Outage
}

export function snowflakeIds(
  { clock, random, tasks }: Pick<Runtime, 'clock' | 'random' | 'tasks'>,
  records: RecordStore,
  { name, workers = workersMax, reserveMs = reserveMsDefault, outage }: SnowflakeIdsOptions,
): SnowflakeIds {
  const times = createWorkerReservations({
    records,
    random,
    reserveMs,
    prefix: scopedKey(name, ''),
    count: workers,
  })
  let reservation: WorkerReservation | undefined
  let lastMs = 0
  /** The next number in the last millisecond. */
  let used = perMsMax
  let reserving: Promise<void> | undefined
  let isClosed = false

  async function reserveTime(nowMs: number): Promise<void> {
    const before = reservation
    reservation = await times.reserve(nowMs, before)
    outage?.recovered()
    if (reservation.number === before?.number && reservation.afterMs === before.afterMs) return
    // Skip to the next millisecond, because a lower worker number would make the ids decrease.
    lastMs = Math.max(lastMs, reservation.afterMs)
    used = perMsMax
  }

  function reserve(nowMs: number): Promise<void> {
    reserving ??= reserveTime(nowMs).finally(() => {
      reserving = undefined
    })
    return reserving
  }

  function reserveAhead(nowMs: number): void {
    if (reserving !== undefined) return
    tasks.spawn('snowflake-reservation', async () => {
      const reserved = reserve(nowMs)
      // The current reservation has time left, and the next id tries again.
      await (outage?.watch(reserved) ?? reserved).catch((error: unknown) => outage?.failed(error))
    })
  }

  return {
    async close() {
      // The callers that wait for this reservation resume first, and get their ids.
      await Promise.allSettled([reserving])
      isClosed = true
      await Promise.allSettled([reserving])
      if (reservation !== undefined) await times.release(reservation, lastMs)
    },
    async next() {
      for (;;) {
        if (isClosed) throw new ClosedError(`the snowflake "${name}" was stopped`)
        const clockMs = Math.floor(clock.wallMs())
        const ms = Math.max(clockMs, used < perMsMax ? lastMs : lastMs + 1)
        requireSaneClock(clockMs, ms)
        if (reservation === undefined || ms > reservation.untilMs) {
          await reserve(ms)
          continue
        }
        if (ms > reservation.untilMs - reserveMs / 2) reserveAhead(ms)
        // A millisecond that is borrowed from the future is used in full.
        if (ms !== lastMs) used = ms === clockMs ? firstNumber(ms) : 0
        used += 1
        lastMs = ms
        const time = BigInt(ms - epochMs)
        return (time << 22n) | BigInt(reservation.number * perMsMax + used - 1)
      }
    },
  }
}

/**
 * Where the numbers of a millisecond begin: a hash of it, in the lower half of the range. If they began at 0, most ids
 * would end in the same bits, and `id % n` would choose one partition.
 */
function firstNumber(ms: number): number {
  const mixed = Math.imul(ms ^ (ms >>> 16), 0x85ebca6b)
  return Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35) >>> 21
}

function requireSaneClock(clockMs: number, ms: number): void {
  if (clockMs < epochMs)
    throw new UnavailableError('the clock of this machine shows a time before 2025')
  const aheadMs = ms - clockMs
  if (aheadMs <= aheadMaxMs) return
  throw new UnavailableError(
    `the clock of this machine went back by ${aheadMs} ms; ids would no longer grow with time`,
    { details: { aheadMs, aheadMaxMs } },
  )
}
