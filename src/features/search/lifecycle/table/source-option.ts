/**
 * The option `source` of a search index.
 */
import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { requireFunction, requireObject, shownValue } from '../../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../../core/options/option-names.ts'
import { type ChangeSource, sourceOf } from '../../../table-changes/source.ts'
import type { TableChanges } from '../../../table-changes/table-changes.ts'

type LoadedDocuments<Input> = ReadonlyMap<string | number | bigint, Input | null | undefined>

/** The table that a search index follows. */
export interface SearchSource<Input = unknown> {
  /** What `tableChanges` returned. Its key is the id of a document. A key of several columns is JSON: `["7","soap"]`. */
  readonly changes: TableChanges<unknown>
  /** Reads the current documents of up to 500 ids from the primary database. An id that the result lacks is removed from the index. */
  load(
    ids: string[],
    context: { readonly signal: AbortSignal },
  ): LoadedDocuments<Input> | PromiseLike<LoadedDocuments<Input>>
}

export interface TableSource extends Pick<SearchSource, 'load'> {
  readonly changes: ChangeSource
}

const names = optionNames<SearchSource>({ changes: true, load: true }, { loadAll: 'load' })

/** @throws {InvalidArgumentError} */
export function resolveSource(
  node: MisuseContext,
  index: string,
  source: SearchSource | undefined,
): TableSource | undefined {
  if (source === undefined) return undefined
  const subject = `source of ${index}`
  requireObject(subject, source, ['changes', 'load'])
  checkOptionNames(node, subject, source, names)
  requireFunction(`load in the ${subject}`, source.load)
  const changes = sourceOf(source.changes)
  if (changes !== undefined) return { changes, load: (ids, context) => source.load(ids, context) }
  throw new InvalidArgumentError(
    `changes in the ${subject} is ${shownValue(source.changes)}; expected what tableChanges() returns`,
  )
}

export const idOfKey = ({ changes }: TableSource, key: readonly string[]): string =>
  changes.hasListKey ? JSON.stringify(key) : (key[0] as string)
