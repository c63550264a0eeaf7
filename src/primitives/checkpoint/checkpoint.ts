/**
 * Checkpoints: the position in an ordered history up to which a reader is done, kept durably. It is
 * moved only after what it passes is durable elsewhere, so a crash in between makes the effect
 * happen again, and never makes it be skipped. Do the effect in a way that bears repeating, or
 * store it together with the item's number.
 *
 * A checkpoint can change hands. Whoever claims it gets a generation larger than all before; from then on
 * the checkpoint does not move for the old owner, whatever it believes. Within a generation it never goes
 * back. Going back on purpose is `rewind`, which takes a reason and starts a generation of its own, so
 * that no advance still on its way can undo it.
 *
 * Promised: `value` is durable as the store says, and every `advance` that returned true happened at a
 * moment at which no newer generation existed. Not promised: that the old owner stops working: its effects
 * may overlap the new owner's. Send `generation` with each effect if the receiver can refuse old ones.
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
   * Reads the checkpoint without claiming it; one never moved is at 0. Those who opened the same
   * generation share it: the furthest of them wins.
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
   * Puts the checkpoint anywhere, usually back, and begins a new generation, which is this object's.
   * @param reason for people, stored beside the checkpoint; 1 to 500 characters.
   * @returns `false`: a newer generation owns it, nothing changed.
   * @throws {OutcomeUnknownError} it may have been rewound. Open it again and look.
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

/** Writes by others that one call may meet before it gives up: each means that somebody else got on. */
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
      // Held apart from `seen`, which a rewind may move to a new generation meanwhile.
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

    /** Answers of calls that overlapped may come in any order: keep the newest. */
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
        // An unknown claim is claimed over: its late write, if it comes, meets another version.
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

/** Both ask for the same cure: read again and decide again. If reading fails too, that is thrown. */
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
