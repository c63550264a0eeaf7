/**
 * Reserves a worker number together with a range of time for snowflake ids.
 *
 * A worker number alone is not enough, because a paused process could resume under a number that has been reassigned. The time
 * ranges of one number never overlap, so no process has to notice anything in time and clocks need not agree. A wrong clock
 * wastes a number, but never causes a duplicate.
 */
import { CorruptDataError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { RandomSource } from '../../../core/runtime/random.ts'

export interface WorkerReservation {
  readonly number: number
  /** The exclusive start of the range. */
  readonly afterMs: number
  /** The inclusive end of the range. */
  readonly untilMs: number
  readonly version: bigint
}

export interface WorkerReservationsOptions {
  readonly records: RecordStore
  readonly random: RandomSource
  /** Keys of these records begin with it. */
  readonly prefix: string
  /** How many worker numbers there are. */
  readonly count: number
  /** How far ahead of its clock a process reserves. After a crash, its number stays taken for up to this long. */
  readonly reserveMs: number
}

export interface WorkerReservations {
  /** Reserves time from `nowMs` on, under the same number if no other process has taken it meanwhile. */
  reserve(nowMs: number, current: WorkerReservation | undefined): Promise<WorkerReservation>
  /** Gives back the time after `usedMs`, unless another process has taken the number. */
  release(current: WorkerReservation, usedMs: number): Promise<void>
}

const space = 'snowflake'
const formatVersion = 1
const triesMax = 20
const pageMax = 1_000

export function createWorkerReservations(options: WorkerReservationsOptions): WorkerReservations {
  const { records, random, prefix, count, reserveMs } = options

  /** @returns `undefined` after a conflict or an unknown outcome. The caller then tries another number. */
  async function put(
    number: number,
    untilMs: number,
    expected: bigint | 'absent',
  ): Promise<bigint | undefined> {
    const value = JSON.stringify({ v: formatVersion, untilMs })
    try {
      return await records.put({ space, key: prefix + number, value, expected })
    } catch (error) {
      if (outcomeOf(error) === 'unknown') return undefined
      throw error
    }
  }

  async function readAll(): Promise<Map<number, Pick<WorkerReservation, 'untilMs' | 'version'>>> {
    const reservations = new Map<number, Pick<WorkerReservation, 'untilMs' | 'version'>>()
    for (let after = prefix; ;) {
      const page = await records.list(space, { after, limit: pageMax })
      for (const { key, value, version } of page) {
        if (!key.startsWith(prefix)) return reservations
        reservations.set(Number(key.slice(prefix.length)), {
          untilMs: parseUntilMs(key, value),
          version,
        })
      }
      const last = page.at(-1)
      if (last === undefined || page.length < pageMax) return reservations
      after = last.key
    }
  }

  async function reserveFreeNumber(nowMs: number): Promise<WorkerReservation> {
    const reservations = await readAll()
    const free = Array.from({ length: count }, (_, number) => number).filter(
      (number) => (reservations.get(number)?.untilMs ?? 0) < nowMs,
    )
    for (let tries = 0; tries < triesMax && free.length > 0; tries += 1) {
      const [number = 0] = free.splice(
        Math.floor(random.fraction('worker-number') * free.length),
        1,
      )
      const { untilMs: afterMs = 0, version: expected = 'absent' } = reservations.get(number) ?? {}
      const untilMs = nowMs + reserveMs
      const version = await put(number, untilMs, expected)
      if (version !== undefined) return { number, afterMs, untilMs, version }
    }
    throw new UnavailableError(`no worker number was free; there are ${count}`)
  }

  return {
    async reserve(nowMs, current) {
      if (current === undefined) return reserveFreeNumber(nowMs)
      const untilMs = Math.max(nowMs + reserveMs, current.untilMs)
      const version = await put(current.number, untilMs, current.version)
      return version === undefined ? reserveFreeNumber(nowMs) : { ...current, untilMs, version }
    },
    async release({ number, version }, usedMs) {
      await put(number, usedMs, version)
    },
  }
}

function parseUntilMs(key: string, value: string): number {
  const { untilMs } = JSON.parse(value)
  if (Number.isSafeInteger(untilMs)) return untilMs
  throw new CorruptDataError(`the worker number "${key}" cannot be read: ${value.slice(0, 200)}`)
}
