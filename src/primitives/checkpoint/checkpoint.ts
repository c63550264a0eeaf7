/**
 * A checkpoint is the durable position up to which a reader has processed an ordered history. It advances only after the
 * effects are durable, so a crash repeats effects and never skips one. Make effects idempotent, or store them together with
 * the item's number.
 *
 * Each claim starts a higher generation, and earlier owners can then no longer advance the checkpoint. Within a generation it
 * never moves back. `rewind` also starts a generation, so that an advance in flight cannot undo it.
 *
 * Guaranteed: `value` is as durable as the store, and an `advance` that returned `true` happened while no newer generation
 * existed. Not guaranteed: that the old owner stops working. Send `generation` with each effect as a fencing token if the
 * receiver can check it.
 */
import {
  CorruptDataError,
  FormatTooNewError,
  isHoldfastError,
  outcomeOf,
  UnavailableError,
} from '../../errors.ts'
import { requireBigint, requireText } from '../../ports/arguments.ts'
import type { RecordStore } from '../../ports/record-store.ts'

export interface CheckpointOptions {
  /** Where the checkpoints are kept in the record store, 1 to 100 characters. Default `position`. */
  readonly space?: string
}

export interface Checkpoints {
  /**
   * Reads the checkpoint without claiming it. A new one is at 0. Readers of the same generation share it, and the highest
   * position wins.
   */
  open(name: string): Promise<Checkpoint>
  /**
   * Takes ownership, so that earlier owners can no longer move the checkpoint.
   * @param owner a name for display, 1 to 200 characters.
   * @throws {OutcomeUnknownError} the claim may have succeeded. It is safe to claim again.
   */
  claim(name: string, owner: string): Promise<Checkpoint>
}

export interface Checkpoint {
  readonly name: string
  /** All items up to and including this one are done. 0 to 2^63 - 1; as last read or moved. */
  readonly value: bigint
  /** Increases with each claim and each rewind. 0 until the first. */
  readonly generation: bigint
  /**
   * Moves the checkpoint to `to`, once everything up to `to` is durable. A checkpoint already there or
   * beyond stays, and that is `true` too.
   * @returns `false`: a newer generation owns it. Stop.
   * @throws {OutcomeUnknownError} it may have moved. Advance again; repeating is safe.
   */
  advance(to: bigint): Promise<boolean>
  /**
   * Sets the checkpoint to any position and starts a new generation, which this object owns.
   * @param reason stored with the checkpoint for operators, 1 to 500 characters.
   * @returns `false` if a newer generation owns it. Nothing was changed.
   * @throws {OutcomeUnknownError} it may have been rewound. Open it again to check.
   */
  rewind(to: bigint, reason: string): Promise<boolean>
}

interface Stored {
  readonly value: bigint
  readonly generation: bigint
  readonly owner: string
  readonly rewound?: { readonly from: string; readonly reason: string } | undefined
}

interface Seen extends Stored {
  readonly version: bigint | 'absent'
}

const formatVersion = 1

/** The number of write conflicts after which a call gives up. Each means that another writer made progress. */
const conflictsMax = 100

/**
 * Durable positions (offsets) of readers in an ordered history.
 *
 * Advance a checkpoint only after the effects are durable: a crash then repeats effects and never skips one. A claim
 * stops the previous owner from advancing it, but does not stop its work.
 */
export function checkpoints(records: RecordStore, options: CheckpointOptions = {}): Checkpoints {
  const { space = 'position' } = options
  requireText('space', space, 100)

  async function read(name: string): Promise<Seen> {
    requireText('name', name, 512)
    const record = await records.get(space, name)
    if (record === undefined) return { value: 0n, generation: 0n, owner: '', version: 'absent' }
    return { ...decode(record.value, name), version: record.version }
  }

  /** @returns what is stored now, or `undefined` on conflict. */
  async function write(name: string, seen: Seen, next: Stored): Promise<Seen | undefined> {
    const value = encode(next)
    const version = await records.put({ space, key: name, value, expected: seen.version })
    return version === undefined ? undefined : { ...next, version }
  }

  function checkpoint(name: string, first: Seen): Checkpoint {
    let seen = first

    async function advance(to: bigint): Promise<boolean> {
      // A local copy, because a concurrent rewind may move `latest` to a new generation.
      let now = seen
      const { generation } = now
      for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
        if (to <= now.value) return true
        const written = await write(name, now, { ...now, value: to }).catch(unknownAsConflict)
        if (written !== undefined) return adopt(written)
        now = await read(name)
        if (now.generation !== generation) return false
        adopt(now)
      }
      throw crowded(name)
    }

    async function rewind(to: bigint, reason: string): Promise<boolean> {
      let now = seen
      const { generation, owner } = now
      for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
        const rewound = { from: String(now.value), reason }
        const next = { value: to, generation: generation + 1n, owner, rewound }
        const written = await write(name, now, next)
        if (written !== undefined) return adopt(written)
        now = await read(name)
        if (now.generation !== generation) return false
      }
      throw crowded(name)
    }

    /** Keeps the newest version, because overlapping calls can complete in any order. */
    function adopt(now: Seen): true {
      if (seen.version === 'absent' || BigInt(now.version) > seen.version) seen = now
      return true
    }

    return {
      name,
      get value() {
        return seen.value
      },
      get generation() {
        return seen.generation
      },
      async advance(to) {
        requireBigint('to', to, 0n)
        return advance(to)
      },
      async rewind(to, reason) {
        requireBigint('to', to, 0n)
        requireText('reason', reason, 500)
        return rewind(to, reason)
      },
    }
  }

  return {
    async open(name) {
      return checkpoint(name, await read(name))
    },
    async claim(name, owner) {
      requireText('owner', owner, 200)
      for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
        const seen = await read(name)
        const next = { ...seen, generation: seen.generation + 1n, owner }
        // After an unknown outcome it claims again. If the first write arrives late, it fails its version check.
        const written = await write(name, seen, next).catch(unknownAsConflict)
        if (written !== undefined) return checkpoint(name, written)
      }
      throw crowded(name)
    },
  }
}

function crowded(name: string): UnavailableError {
  return new UnavailableError(`position "${name}" is written too often by others`)
}

/** Treats an unknown outcome like a conflict, because both are resolved by reading again. */
function unknownAsConflict(error: unknown): undefined {
  if (isHoldfastError(error) && outcomeOf(error) === 'unknown') return undefined
  throw error
}

function encode({ value, generation, owner, rewound }: Stored): string {
  return JSON.stringify({
    v: formatVersion,
    value: String(value),
    generation: String(generation),
    owner,
    rewound,
  })
}

function decode(text: string, name: string): Stored {
  const { v, value, generation, owner, rewound } = JSON.parse(text)
  if (v > formatVersion) throw new FormatTooNewError(`position "${name}" has format ${v}`)
  if (v !== formatVersion || !/^\d+$/.test(value) || !/^\d+$/.test(generation)) {
    throw new CorruptDataError(`position "${name}" cannot be read: ${text.slice(0, 200)}`)
  }
  return { value: BigInt(value), generation: BigInt(generation), owner: String(owner), rewound }
}
