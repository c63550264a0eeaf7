/**
 * Vector clocks and dotted version vectors: they tell whether one change knew of another (Fidge, 1988; Mattern, 1989;
 * Preguiça et al., 2010). Nothing is ever pruned, so no order is invented or lost.
 *
 * Not guaranteed: anything if a replica forgets its counter and keeps its name. After a loss of data it needs a new name.
 */

import { InvalidArgumentError, LimitExceededError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'

export type Order = 'before' | 'after' | 'equal' | 'concurrent'

/** An immutable value, of at most 1_000 replicas. */
export interface VectorClock {
  /** @param replica 1 to 200 characters without a comma. */
  tick(replica: string): VectorClock
  /** Returns a clock with the larger counter of each process. */
  merge(other: VectorClock): VectorClock
  /** Tells whether this clock is before, after, equal to or concurrent with the other. */
  compare(other: VectorClock): Order
  /** Equal clocks have equal texts. */
  toString(): string
}

export interface DottedVersion {
  /**
   * Compares with another version, or with the clock that a writer has read. `before` or `equal`: this version is
   * replaced.
   */
  compare(other: DottedVersion | VectorClock): Order
  /**
   * The smallest clock that includes this version. A reader gets those of all siblings, merged. It also covers earlier
   * siblings from the same server, so compare versions themselves and not their clocks.
   */
  readonly clock: VectorClock
}

/** A `DottedVersion` after `JSON.stringify` and `JSON.parse`. Two versions have the same JSON only if they are equal. */
export interface DottedVersionJson {
  readonly clock: string
  /** The clock that the writer had read. Present only if `clock` covers siblings that the writer had not seen. */
  readonly seen?: string
}

type Counters = ReadonlyMap<string, bigint>

/** The writes that a version includes: all up to `gapless`, and its own, which `upper` adds. */
interface History {
  readonly gapless: Counters
  readonly upper: Counters
}

const histories = processWide('vector-clock.histories', () => new WeakMap<object, History>())
const replicasMax = 1_000
const textLengthMax = 232_000
const countersByClock = processWide(
  'vector-clock.known',
  () => new WeakMap<VectorClock, Counters>(),
)

/**
 * Creates an immutable vector clock, which tells whether two changes are ordered or concurrent.
 * @param text the form that `String(clock)` gives, such as `till-7:3,till-9:1`. Empty by default.
 */
export function vectorClock(text = ''): VectorClock {
  const invalidText = () =>
    new InvalidArgumentError(
      `text of the vector clock is ${shownValue(text)}; expected each replica once, as in "till-7:3,till-9:1"`,
    )
  if (typeof text !== 'string' || text.length > textLengthMax) throw invalidText()
  const counters = new Map<string, bigint>()
  for (const part of text === '' ? [] : text.split(',')) {
    const [, replica, counter = ''] = /^(.{1,200}):(\d{1,30})$/s.exec(part) ?? []
    if (replica === undefined || counters.has(replica)) throw invalidText()
    counters.set(replica, BigInt(counter))
  }
  return createClock(new Map([...counters].filter(([, counter]) => counter > 0n)))
}

/**
 * Creates a dotted version vector for a value that a client writes through the server `replica`.
 * @param seen the clock that the client had read.
 * @param stored the merged clocks of the server's siblings. Without it, two clients that have read the same clock get
 * the same version.
 */
export function dottedVersion(
  replica: string,
  seen: VectorClock,
  stored?: VectorClock,
): DottedVersion
/** Restores a version from its parsed JSON. */
export function dottedVersion(json: DottedVersionJson): DottedVersion
export function dottedVersion(
  source: string | DottedVersionJson,
  seen?: VectorClock,
  stored: VectorClock | undefined = seen,
): DottedVersion {
  if (typeof source === 'object' && seen === undefined) return parseVersion(source)
  return nextVersion(source as string, seen as VectorClock, stored as VectorClock)
}

function parseVersion(json: DottedVersionJson): DottedVersion {
  if (typeof json?.clock === 'string') {
    const upper = countersOf('clock', vectorClock(json.clock))
    if (json.seen === undefined) return createVersion({ gapless: upper, upper })
    const gapless = countersOf('seen', vectorClock(json.seen))
    const leads = [...upper].map(([replica, counter]) => counter - (gapless.get(replica) ?? 0n))
    const [lead = 0n, ...others] = leads.filter((one) => one > 0n)
    if (covers(upper, gapless) && lead > 1n && others.length === 0)
      return createVersion({ gapless, upper })
  }
  throw new InvalidArgumentError(
    `json is ${shownValue(json)}; expected the parsed JSON of a dotted version`,
  )
}

function nextVersion(replica: string, seen: VectorClock, stored: VectorClock): DottedVersion {
  const past = countersOf('seen', seen)
  countersOf('stored', stored)
  const dot = countersOf('seen', seen.merge(stored).tick(replica)).get(replica) ?? 1n
  const upper = new Map(past).set(replica, dot)
  const gapless = dot === (past.get(replica) ?? 0n) + 1n ? upper : past
  return createVersion({ gapless, upper })
}

function createVersion(ours: History): DottedVersion {
  const { gapless, upper } = ours
  const version: DottedVersion = {
    clock: createClock(upper),
    ...(gapless !== upper && { seen: createClock(gapless) }),
    compare(other) {
      const theirs = histories.get(other) ?? historyOf(other as VectorClock)
      return toOrder(includes(ours, theirs), includes(theirs, ours))
    },
  }
  histories.set(version, ours)
  return version
}

function historyOf(clock: VectorClock): History {
  const counters = countersOf('other', clock)
  return { gapless: counters, upper: counters }
}

function includes(a: History, b: History): boolean {
  const has = ([replica, counter]: [string, bigint]): boolean =>
    counter <= (a.gapless.get(replica) ?? 0n) || counter === a.upper.get(replica)
  return covers(a.gapless, b.gapless) && [...b.upper].every(has)
}

function createClock(counters: Counters): VectorClock {
  if (counters.size > replicasMax) {
    throw new LimitExceededError(
      `the vector clock has ${counters.size} replicas; expected at most ${replicasMax}: name servers, not clients`,
    )
  }
  const clock: VectorClock = {
    tick(replica) {
      if (typeof replica === 'string' && /^[^,]{1,200}$/.test(replica) && replica.isWellFormed())
        return createClock(new Map(counters).set(replica, (counters.get(replica) ?? 0n) + 1n))
      throw new InvalidArgumentError(
        `replica is ${shownValue(replica)}; expected 1 to 200 characters without a comma`,
      )
    },
    merge(other) {
      const merged = new Map(counters)
      for (const [replica, counter] of countersOf('other', other)) {
        if (counter > (merged.get(replica) ?? 0n)) merged.set(replica, counter)
      }
      return createClock(merged)
    },
    compare(other) {
      const theirs = countersOf('other', other)
      return toOrder(covers(counters, theirs), covers(theirs, counters))
    },
    toString() {
      const replicas = [...counters.keys()].sort()
      return replicas.map((replica) => `${replica}:${counters.get(replica)}`).join()
    },
  }
  countersByClock.set(clock, counters)
  // Inside a message it would otherwise become `{}`.
  return Object.defineProperty(clock, 'toJSON', { value: clock.toString })
}

function countersOf(subject: string, clock: VectorClock): Counters {
  const counters = countersByClock.get(clock)
  if (counters !== undefined) return counters
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(clock)}; expected what vectorClock() returns`,
  )
}

function covers(a: Counters, b: Counters): boolean {
  for (const [replica, counter] of b) if ((a.get(replica) ?? 0n) < counter) return false
  return true
}

function toOrder(isCovering: boolean, isCovered: boolean): Order {
  if (isCovering) return isCovered ? 'equal' : 'after'
  return isCovered ? 'before' : 'concurrent'
}
