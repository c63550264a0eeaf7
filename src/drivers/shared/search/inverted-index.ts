/**
 * The inverted index that the search drivers share. Words and field values both become terms, so that one index serves text
 * queries and filters.
 */
import { ConfigurationError, UnavailableError } from '../../../core/errors/errors.ts'
import { passagesOf } from '../../../core/ports/search/phrases.ts'
import type {
  FieldValue,
  IndexedDocument,
  SearchShard,
  ShardChange,
  ShardDefinition,
} from '../../../core/ports/search/search-store.ts'
import { rowVersionBase } from '../../../core/ports/search/search-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { escapeName } from '../names.ts'

/** A term that every document has. No word contains `_`. */
export const anyTerm = '_'

/** Only lower case, digits and `_`, which every tokenizer leaves alone. This is a format. */
export const lowerCaseName = (name: string): string =>
  /^[a-z\d]*$/.test(name)
    ? name
    : escapeName(name).replace(/[A-Z-]/g, (char) => `_${char.charCodeAt(0).toString(16)}`)

/** `field=value`, escaped. */
export const valueTerm = (field: string, value: FieldValue): string =>
  `${lowerCaseName(field)}_3d${lowerCaseName(String(value))}`

/**
 * The column `words`, in which a phrase is a substring. One space separates words, two separate passages, and three precede
 * the variants. This is a format. Rows of 0.2 have single spaces only.
 */
export function wordsColumn(document: IndexedDocument): string {
  const { words, breaks = [], variants = [] } = document
  const text = passagesOf({ words, breaks }).join('  ')
  return variants.length > 0 ? `${text}   ${variants.join('  ')}` : text
}

function parseWordsColumn(column: string): Pick<IndexedDocument, 'words' | 'breaks' | 'variants'> {
  const [text = '', variants] = column.split('   ')
  const passages = text === '' ? [] : text.split('  ').map((passage) => passage.split(' '))
  let count = 0
  const breaks = passages.slice(0, -1).map(({ length }) => {
    count += length
    return count
  })
  return {
    words: passages.flat(),
    ...(breaks.length > 0 && { breaks }),
    ...(variants !== undefined && { variants: variants.split('  ') }),
  }
}

export interface Postings {
  /** The words that occur more than once. */
  readonly repeats: readonly (readonly [word: string, occurrences: number])[]
  readonly terms: readonly string[]
}

interface WordCount {
  readonly word: string
  documents: number
  /** The count in the document being indexed, and 0 between documents. */
  occurrences: number
}

/** For each word of a batch, the documents that have it. */
export type WordTally = Map<string, WordCount>

/** @param tally the document is added to it. */
export function buildPostings(
  { body, words, values }: IndexedDocument,
  tally: WordTally = new Map(),
): Postings {
  if (body === '') return { repeats: [], terms: [] }
  const counts: WordCount[] = []
  for (const word of words) {
    let count = tally.get(word)
    if (count === undefined) {
      count = { word, documents: 0, occurrences: 0 }
      tally.set(word, count)
    }
    if (count.occurrences === 0) counts.push(count)
    count.occurrences += 1
  }
  const terms = [anyTerm]
  const repeats: [string, number][] = []
  for (const count of counts) {
    terms.push(count.word)
    if (count.occurrences > 1) repeats.push([count.word, count.occurrences])
    count.occurrences = 0
    count.documents += 1
  }
  for (const [field, fieldValues] of Object.entries(values)) {
    // A field can have thousands of values.
    const start = valueTerm(field, '')
    for (const value of fieldValues) terms.push(start + lowerCaseName(String(value)))
  }
  return { repeats, terms }
}

/** From a row whose `words` are a `wordsColumn`, and whose `fields` are JSON. */
export function toShardChange(row: Readonly<Record<string, unknown>>): ShardChange {
  return {
    position: Number(row.position),
    id: String(row.id),
    version: Number(row.version),
    body: String(row.body),
    ...parseWordsColumn(String(row.words)),
    values: JSON.parse(String(row.fields)),
  }
}

const tombstoneRetainMs = 10 * 86_400_000

/** Tombstones below this version can be deleted. */
export function tombstoneHorizon(documents: readonly IndexedDocument[]): number {
  const oldest = Math.min(...documents.map(({ version }) => version))
  return oldest < rowVersionBase ? oldest - tombstoneRetainMs * 1_000 : 0
}

/** A larger write would keep the engine from its other work for too long. */
const batchLengthMax = 1_000_000

/** @param write gets documents with distinct ids. It returns the stored version for each id that it did not overwrite. */
export function batchedApply(
  timers: Timers,
  write: (documents: readonly IndexedDocument[]) => Promise<ReadonlyMap<string, number>>,
  limits: { readonly sizeMax: number; readonly inFlightMax: number } = {
    sizeMax: 250,
    inFlightMax: 1,
  },
): SearchShard['apply'] {
  return createBatcher<IndexedDocument, number | undefined>({
    ...limits,
    weight: { of: ({ body }) => body.length, max: batchLengthMax },
    keyOf: ({ id }) => id,
    defer: timers.defer,
    async send(documents) {
      const newer = await write(documents)
      return documents.map(({ id }) => newer.get(id))
    },
  })
}

/** Only format 2 has a B-tree of numbers and dates. */
export const hasNumberIndex = ({ layout }: ShardDefinition): boolean =>
  layout.startsWith('format 2;')

export const droppedError = (index: string, cause?: unknown): UnavailableError =>
  new UnavailableError(`the search index "${index}" is no longer in this database`, { cause })

/** @throws {ConfigurationError} */
export function requireLayout({ index, layout }: ShardDefinition, stored: unknown): void {
  if (stored === layout) return
  if (stored === undefined) throw droppedError(index)
  throw new ConfigurationError(
    `the search index "${index}" is defined as (${layout}); expected (${stored}), as it is stored. Nothing was changed: raise its \`generation\``,
  )
}
