/**
 * The signature of a rebuild says whose rows the next copy holds. A process continues only a copy with its own signature.
 *
 * That is a digest of the statements in `tables`, so a restarted process continues. A process whose rebuild is blocked adds a
 * random id until it gets past that point: the next process may have a corrected `apply` under the same version.
 *
 * The row outlasts its copy, so no generation is used twice. Its `position` counts heartbeats.
 */
import type { TransactionPart } from '../../../../../core/ports/transaction.ts'
import { textOf } from '../../../../../core/sql/join/runner.ts'
import {
  deleteRow,
  insertNote,
  type ModelDefinition,
  selectCheckpoints,
  sql,
} from '../checkpoint-table.ts'

export interface StoredSignature {
  /** Of the latest rebuild, or 0. A copy of another generation was begun by 0.5. */
  readonly generation: number
  /** Empty once the copy has been abandoned. */
  readonly signature: string
  readonly heartbeats: number
}

const role = 'signature'
const nameOf = ({ path }: ModelDefinition): string => `rebuild of ${path}`

export function* readSignature(model: ModelDefinition): TransactionPart<StoredSignature> {
  const [row = { generation: 0, id: '', position: 0 }] = (yield sql(
    selectCheckpoints,
    nameOf(model),
  )).rows
  return {
    generation: Number(row.generation),
    signature: textOf(row.id),
    heartbeats: Number(row.position),
  }
}

/** The caller has locked the live copy. */
export function* writeSignature(
  model: ModelDefinition,
  generation: number,
  signature: string,
): TransactionPart<void> {
  yield deleteRow(nameOf(model), role)
  yield insertNote(model.dialect, { name: nameOf(model), role, generation, id: signature })
}

/** Also counts as a heartbeat. It does nothing if the copy has been replaced. @param signature default: unchanged. */
export function* renewSignature(
  model: ModelDefinition,
  generation: number,
  signature?: string,
): TransactionPart<void> {
  const text = `UPDATE holdfast_projection SET position = position + 1, id = ${signature === undefined ? 'id' : '?'}
    WHERE projection = ? AND generation = ? AND id <> ''`
  yield sql(text, ...(signature === undefined ? [] : [signature]), nameOf(model), generation)
}
