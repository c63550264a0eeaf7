/**
 * A projection without `erase` gets rid of an erased key's rows by a rebuild. The live copy goes on meanwhile, and notes the newest
 * generation that can have such rows. A later copy has read only the emptied events.
 */
import { ConfigurationError } from '../../../../core/errors/errors.ts'
import type { TransactionPart } from '../../../../core/ports/transaction.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import {
  deleteRow,
  insertNote,
  type ModelDefinition,
  type Rows,
  selectCheckpoints,
  sql,
} from './checkpoint-table.ts'
import { parseCheckpoints } from './tables/copies.ts'

type Model = ModelDefinition & { readonly erase?: unknown }

export const erasureNoteName = ({ path }: ModelDefinition): string => `erasures of ${path}`

export const canErase = ({ erase, tables }: Model): boolean =>
  erase !== undefined || Object.keys(tables).length > 0

export const cannotEraseError = (name: string): Error =>
  new ConfigurationError(
    `the projection "${name}" would keep the rows of an erased key, because it has neither erase nor tables; give it the option erase, which may do nothing`,
  )

/** Call it while the live copy is locked. It is noted also with `erase`, which the version of the next copy may lack. */
export function* noteErasure(model: Model): TransactionPart<void> {
  const { live, next } = parseCheckpoints(model, (yield sql(selectCheckpoints, model.path)).rows)
  const name = erasureNoteName(model)
  const role = model.erase === undefined ? 'ignored' : 'applied'
  if (role === 'applied' && next === undefined) return
  yield deleteRow(name, role)
  yield insertNote(model.dialect, { name, role, generation: (next ?? live).generation })
}

/** The newest generation that can have rows of an erased key, or 0. */
export function unerasedGeneration(model: Model, notes: Rows): number {
  const relevant = notes.filter(
    ({ role }) => model.erase === undefined || textOf(role) === 'ignored',
  )
  return Math.max(0, ...relevant.map(({ generation }) => Number(generation)))
}
