/**
 * The snapshots of an aggregate's states. A body is the JSON `[version, needsCodec, state]`, where `version` is that of the events.
 * A state with annotations is `[-version, 0, state, annotations]`. Release 0.6 takes that for another version, and replays the events.
 *
 * Releases up to 0.5 stored the bare state with `snapshotVersion` in the column `version`, and nothing tells which form of the events
 * gave it. The column now holds a slot above those numbers, so neither release reads the snapshots of the other.
 */

import { FormatTooNewError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireLength } from '../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Codec } from '../../../core/values/codec.ts'
import { encodeJson } from '../../../core/values/json/encode.ts'
import { restore } from '../../../core/values/json/restore.ts'
import { isSameValue } from '../../../core/values/same-value.ts'
import type { EventStore } from './event-store.ts'
import { isErasureSql } from './event-tables.ts'

export interface SnapshotDefinition {
  readonly snapshotVersion: number
  readonly version: number
  readonly codec: Codec | undefined
}

export interface Snapshots<State> {
  /** The value of the column `version`. */
  readonly slot: number
  /** @returns `undefined` if another version of the events shares the slot. */
  parse(key: string, revision: number, body: string): State | undefined
  save(key: string, revision: number, state: State): Promise<void>
}

type StoredSnapshot = [version: number, needsCodec: 0 | 1, state: unknown, types?: string]

const stateLengthMax = 1_048_576
const snapshotVersionMax = 1_000_000
/** The column has 32 bits. */
const versionsInSlots = 2_000

const laterErasure = `SELECT 1 FROM holdfast_event e
  WHERE e.aggregate = ? AND e.key = ? AND e.revision > ? AND ${isErasureSql}`
const insert = (from: string): string =>
  `INSERT INTO holdfast_event_snapshot SELECT ?, ?, ?, ?, ? ${from} WHERE NOT EXISTS (${laterErasure})`
const upsert = `${insert('')} ON CONFLICT (aggregate, key, version)
  DO UPDATE SET revision = excluded.revision, state = excluded.state`
const upsertOnMysql = `${insert('FROM DUAL')} ON DUPLICATE KEY UPDATE
  holdfast_event_snapshot.revision = VALUES(revision), state = VALUES(state)`

export function createSnapshots<State>(
  { encryption }: HoldfastNode,
  store: EventStore<unknown>,
  { snapshotVersion, version, codec }: SnapshotDefinition,
): Snapshots<State> {
  const slot = snapshotVersionMax * (1 + (version % versionsInSlots)) + snapshotVersion
  const cipherContext = (key: string, revision: number) =>
    ['snapshot', store.name, key, slot, revision].map(String)

  /** A codec may have been written for the events alone, so it gets only what would be lost, and must give that back. */
  function encode(state: State): string {
    try {
      const { text = 'null', types } = encodeJson('the state', state, { isExact: true }) ?? {}
      if (types === undefined) return `[${version},0,${text}]`
      return `[${-version},0,${text},${JSON.stringify(types)}]`
    } catch (error) {
      if (codec === undefined) throw error
      const text = JSON.stringify(codec.encode(state))
      if (isSameValue(codec.decode(JSON.parse(text)), state)) return `[${version},1,${text}]`
      throw new InvalidArgumentError('the codec does not give the state back', { cause: error })
    }
  }

  return {
    slot,
    parse(key, revision, body) {
      const text = encryption.decrypt(body, cipherContext(key, revision))
      const [storedVersion, needsCodec, state, types] = JSON.parse(text) as StoredSnapshot
      if (Math.abs(storedVersion) !== version) return undefined
      if (!needsCodec) return restore(state, types) as State
      if (codec !== undefined) return codec.decode(state) as State
      throw new FormatTooNewError('it was stored with a codec; set the same codec here')
    },
    async save(key, revision, state) {
      const text = encode(state)
      requireLength('the state, as JSON', text, stateLengthMax)
      const body = encryption.encrypt(text, cipherContext(key, revision))
      const { database, sql } = await store.open()
      const stream = [store.path, key]
      const save = database.dialect === 'mysql' ? upsertOnMysql : upsert
      await store.query(save, ...stream, slot, revision, body, ...stream, revision)
      // An erasure that this statement does not see commits later, and then deletes the snapshot itself.
      const obsolete = `${sql.deleteSnapshots} AND (version < ? OR EXISTS (${laterErasure}))`
      await store.query(obsolete, ...stream, slot, ...stream, revision)
    },
  }
}
