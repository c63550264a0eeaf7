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
} from '../../errors/errors.ts'
import { requireBigint, requireText, toStoredReason } from '../../options/arguments.ts'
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
   * @param reason stored with the checkpoint for operators, shortened to 500 characters.
   * @returns `false` if a newer generation owns it. Nothing was changed.
   * @throws {OutcomeUnknownError} it may have been rewound. Open it again to check.
   */
  rewind(to: bigint, reason: string): Promise<boolean>
}

interface CheckpointState {
  readonly value: bigint
  readonly generation: bigint
  readonly owner: string
  readonly rewound?: { readonly from: string; readonly reason: string } | undefined
}

interface VersionedState extends CheckpointState {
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

  async function read(name: string): Promise<VersionedState> {
    requireText('name', name, 512)
    const record = await records.get(space, name)
    if (record === undefined) return { value: 0n, generation: 0n, owner: '', version: 'absent' }
    return { ...decode(record.value, name), version: record.version }
  }

  /** @returns what is stored now, or `undefined` on conflict. */
  async function write(
    name: string,
    latest: VersionedState,
    next: CheckpointState,
  ): Promise<VersionedState | undefined> {
    const value = encode(next)
    const version = await records.put({ space, key: name, value, expected: latest.version })
    return version === undefined ? undefined : { ...next, version }
  }

  function createCheckpoint(name: string, initial: VersionedState): Checkpoint {
    let latest = initial

    async function advance(to: bigint): Promise<boolean> {
      // A local copy, because a concurrent rewind may move `latest` to a new generation.
      let current = latest
      const { generation } = current
      for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
        if (to <= current.value) return true
        const written = await write(name, current, { ...current, value: to }).catch(
          unknownAsConflict,
        )
        if (written !== undefined) return adopt(written)
        current = await read(name)
        if (current.generation !== generation) return false
        adopt(current)
      }
      throw contentionError(name)
    }

    async function rewind(to: bigint, reason: string): Promise<boolean> {
      let current = latest
      const { generation, owner } = current
      for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
        const rewound = { from: String(current.value), reason }
        const next = { value: to, generation: generation + 1n, owner, rewound }
        const written = await write(name, current, next)
        if (written !== undefined) return adopt(written)
        current = await read(name)
        if (current.generation !== generation) return false
      }
      throw contentionError(name)
    }

    /** Keeps the newest version, because overlapping calls can complete in any order. */
    function adopt(current: VersionedState): true {
      if (latest.version === 'absent' || BigInt(current.version) > latest.version) latest = current
      return true
    }

    return {
      name,
      get value() {
        return latest.value
      },
      get generation() {
        return latest.generation
      },
      async advance(to) {
        requireBigint('to', to, 0n)
        return advance(to)
      },
      async rewind(to, givenReason) {
        requireBigint('to', to, 0n)
        const reason = toStoredReason(givenReason)
        return rewind(to, reason)
      },
    }
  }

  return {
    async open(name) {
      return createCheckpoint(name, await read(name))
    },
    async claim(name, owner) {
      requireText('owner', owner, 200)
      for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
        const latest = await read(name)
        const next = { ...latest, generation: latest.generation + 1n, owner }
        // After an unknown outcome it claims again. If the first write arrives late, it fails its version check.
        const written = await write(name, latest, next).catch(unknownAsConflict)
        if (written !== undefined) return createCheckpoint(name, written)
      }
      throw contentionError(name)
    },
  }
}

function contentionError(name: string): UnavailableError {
  return new UnavailableError(`position "${name}" is written too often by others`)
}

/** Treats an unknown outcome like a conflict, because both are resolved by reading again. */
function unknownAsConflict(error: unknown): undefined {
  if (isHoldfastError(error) && outcomeOf(error) === 'unknown') return undefined
  throw error
}

function encode({ value, generation, owner, rewound }: CheckpointState): string {
  return JSON.stringify({
    v: formatVersion,
    value: String(value),
    generation: String(generation),
    owner,
    rewound,
  })
}

function decode(text: string, name: string): CheckpointState {
  const { v, value, generation, owner, rewound } = JSON.parse(text)
  if (v > formatVersion) throw new FormatTooNewError(`position "${name}" has format ${v}`)
  if (v !== formatVersion || !/^\d+$/.test(value) || !/^\d+$/.test(generation)) {
    throw new CorruptDataError(`position "${name}" cannot be read: ${text.slice(0, 200)}`)
  }
  return { value: BigInt(value), generation: BigInt(generation), owner: String(owner), rewound }
}
