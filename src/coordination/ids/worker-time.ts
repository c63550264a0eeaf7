/**
 * Reserves a worker number together with a range of time for snowflake ids.
 *
 * A worker number alone is not enough, because a paused process could resume under a number that has been reassigned. The time
 * ranges of one number never overlap, so no process has to notice anything in time and clocks need not agree. A wrong clock
 * wastes a number, but never causes a duplicate.
 */
import { CorruptDataError, outcomeOf, UnavailableError } from '../../errors.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import type { RandomSource } from '../../runtime/random.ts'

export interface WorkerTime {
  readonly number: number
  /** The exclusive start of the range. */
  readonly afterMs: number
  /** The inclusive end of the range. */
  readonly untilMs: number
  readonly version: bigint
}

export interface WorkerTimesOptions {
  readonly records: RecordStore
  readonly random: RandomSource
  /** Keys of these records begin with it. */
  readonly prefix: string
  /** How many worker numbers there are. */
  readonly count: number
  /** How far ahead of its clock a process reserves. After a crash, its number stays taken for up to this long. */
  readonly reserveMs: number
}

export interface WorkerTimes {
  /** Reserves time from `nowMs` on, under the same number if nobody has taken it meanwhile. */
  reserve(nowMs: number, own: WorkerTime | undefined): Promise<WorkerTime>
}

const space = 'snowflake'
const formatVersion = 1
const triesMax = 20
const pageMax = 1_000

export function workerTimes(options: WorkerTimesOptions): WorkerTimes {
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

  async function readAll(): Promise<Map<number, Pick<WorkerTime, 'untilMs' | 'version'>>> {
    const found = new Map<number, Pick<WorkerTime, 'untilMs' | 'version'>>()
    for (let after = prefix; ; ) {
      const page = await records.list(space, { after, limit: pageMax })
      for (const { key, value, version } of page) {
        if (!key.startsWith(prefix)) return found
        found.set(Number(key.slice(prefix.length)), { untilMs: untilOf(key, value), version })
      }
      const last = page.at(-1)
      if (last === undefined || page.length < pageMax) return found
      after = last.key
    }
  }

  async function take(nowMs: number): Promise<WorkerTime> {
    const found = await readAll()
    const free = Array.from({ length: count }, (_, number) => number).filter(
      (number) => (found.get(number)?.untilMs ?? 0) < nowMs,
    )
    for (let tries = 0; tries < triesMax && free.length > 0; tries += 1) {
      const [number = 0] = free.splice(
        Math.floor(random.fraction('worker-number') * free.length),
        1,
      )
      const { untilMs: afterMs = 0, version: expected = 'absent' } = found.get(number) ?? {}
      const untilMs = nowMs + reserveMs
      const version = await put(number, untilMs, expected)
      if (version !== undefined) return { number, afterMs, untilMs, version }
    }
    throw new UnavailableError(`no worker number was free; there are ${count}`)
  }

  return {
    async reserve(nowMs, own) {
      if (own === undefined) return take(nowMs)
      const untilMs = Math.max(nowMs + reserveMs, own.untilMs)
      const version = await put(own.number, untilMs, own.version)
      return version === undefined ? take(nowMs) : { ...own, untilMs, version }
    },
  }
}

function untilOf(key: string, value: string): number {
  const { untilMs } = JSON.parse(value)
  if (Number.isSafeInteger(untilMs)) return untilMs
  throw new CorruptDataError(`the worker number "${key}" cannot be read: ${value.slice(0, 200)}`)
}
