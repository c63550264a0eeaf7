/**
 * Has hyparquet convert values to their logical types, and assemble lists, maps and structs. hyparquet decodes only whole
 * pages, and a page can hold a whole row group, which may not fit into the heap. So this file encodes small pages itself, and
 * `readColumn` presents them to hyparquet as the only row group of a made-up file in memory.
 *
 * That happens in two steps. `convertValues` turns the bytes of one leaf into values, such as strings or dates. For a nested
 * column, `assembleRows` then builds the rows from those values and their levels. For an optional list of strings, the values
 * `a`, `b` and `c` with the repetition levels 0, 1 and 0 give the rows `['a', 'b']` and `['c']`. `column-reader.ts` explains
 * the levels.
 */

import type { FileMetaData, ParquetReadOptions, SchemaElement, SchemaTree } from 'hyparquet'
import { concatBytes } from '../../../../core/runtime/bytes.ts'
import { encodePage, encodings } from './page-header.ts'
import { encodeLevels } from './run-reader.ts'

export type Library = typeof import('hyparquet')
export type Values = ArrayLike<unknown>

export interface Converter {
  readonly library: Library
  readonly parsers: { dateFromDays(raw: number | bigint | Uint8Array): unknown }
}

/** A primitive field, which has one chunk in each row group. */
export interface Leaf {
  readonly element: SchemaElement
  readonly path: readonly string[]
  readonly definitionMax: number
  readonly repetitionMax: number
  /** Its bytes are part of a variant or of a file, and are never text. */
  readonly isBinary: boolean
}

/** The entries of a leaf in a range of rows. Only those of the highest definition level have a value. */
export interface LeafRange {
  readonly repetition: Int32Array
  readonly definition: Int32Array
  readonly values: Values
}

const none = new Uint8Array()

export function leavesOf({ element, children, path }: SchemaTree, parent?: Leaf): Leaf[] {
  const { repetition_type: repetition, logical_type: type } = element
  const leaf = {
    element,
    path,
    definitionMax: (parent?.definitionMax ?? 0) + Number(repetition !== 'REQUIRED'),
    repetitionMax: (parent?.repetitionMax ?? 0) + Number(repetition === 'REPEATED'),
    isBinary: parent?.isBinary || /^(VARIANT|FILE)$/.test(`${type?.type}`),
  }
  return children.length === 0 ? [leaf] : children.flatMap((child) => leavesOf(child, leaf))
}

/** Decodes values that are stored without levels. */
export async function convertValues(
  converter: Converter,
  { element, isBinary }: Pick<Leaf, 'element' | 'isBinary'>,
  values: Uint8Array,
  count: number,
  encoding: number = encodings.plain,
): Promise<Values> {
  if (count === 0) return []
  const field = { ...element, name: 'value', repetition_type: 'REQUIRED' } as const
  const content = { count, nulls: 0, rows: count, encoding, values }
  const page = encodePage({ ...content, repetition: none, definition: none })
  const chunks = [{ path: [field.name], type: field.type, page }]
  return readColumn(converter, [field], chunks, count, !isBinary)
}

/**
 * Builds the rows of a nested column from values that are already converted, and that a page therefore cannot hold.
 *
 * The values are collected in `all`, and the pages hold their indexes instead. Each leaf is declared as an INT64 with the type
 * DATE, so hyparquet passes each index to the parser `dateFromDays`, which returns the value. An index is a bigint. A real
 * date, as hyparquet finds inside a variant, is a number, and goes to the original parser.
 */
export function assembleRows(
  { library, parsers }: Converter,
  column: SchemaTree,
  leaves: readonly Leaf[],
  ranges: readonly LeafRange[],
  rows: number,
): Promise<Values> {
  const all: unknown[] = []
  const chunks = leaves.map(({ path, repetitionMax, definitionMax }, index) => {
    const { repetition, definition, values } = ranges[index] as LeafRange
    const indexes = new BigInt64Array(values.length)
    for (let at = 0; at < values.length; at++) indexes[at] = BigInt(all.push(values[at]) - 1)
    const page = encodePage({
      count: definition.length,
      nulls: definition.length - values.length,
      rows,
      encoding: encodings.plain,
      repetition: repetitionMax > 0 ? encodeLevels(repetition) : none,
      definition: definitionMax > 0 ? encodeLevels(definition) : none,
      values: new Uint8Array(indexes.buffer),
    })
    return { path, type: 'INT64' as const, page }
  })
  const dateFromDays = (raw: number | bigint) =>
    typeof raw === 'bigint' ? all[Number(raw)] : parsers.dateFromDays(raw)
  const converter = { library, parsers: { ...parsers, dateFromDays } } as Converter
  return readColumn(converter, withIndexLeaves(column), chunks, rows, true)
}

/** The schema of the column in the flat, depth-first form of Parquet, with each leaf declared as `assembleRows` needs it. */
function withIndexLeaves({ element, children }: SchemaTree): SchemaElement[] {
  if (children.length > 0) return [element, ...children.flatMap(withIndexLeaves)]
  const { name, repetition_type = 'OPTIONAL' } = element
  return [{ name, repetition_type, type: 'INT64', converted_type: 'DATE' }]
}

interface Chunk {
  readonly path: readonly string[]
  readonly type: SchemaElement['type']
  readonly page: Uint8Array
}

/**
 * Reads one top-level column from a file that consists only of these pages. The metadata is passed in, so it needs no footer.
 * @param utf8 whether byte arrays without a logical type become strings.
 */
async function readColumn(
  { library, parsers }: Converter,
  elements: readonly SchemaElement[],
  chunks: readonly Chunk[],
  rows: number,
  utf8: boolean,
): Promise<Values> {
  let end = 0
  const columns = chunks.map(({ path, type, page }) => {
    const data_page_offset = BigInt(end)
    end += page.length
    const place = { data_page_offset, total_compressed_size: BigInt(page.length) }
    return { meta_data: { type, path_in_schema: path, codec: 'UNCOMPRESSED', ...place } }
  })
  const num_rows = BigInt(rows)
  const metadata = {
    num_rows,
    schema: [{ name: 'root', num_children: 1, repetition_type: 'REQUIRED' }, ...elements],
    row_groups: [{ num_rows, columns }],
  } as unknown as FileMetaData
  const pages = chunks.map(({ page }) => page)
  const buffer = (pages.length === 1 ? pages[0] : concatBytes(pages))?.buffer as ArrayBuffer
  const slice = (from: number, to = end) => (to - from === end ? buffer : buffer.slice(from, to))
  const parts: Values[] = []
  await library.parquetRead({
    file: { byteLength: end, slice },
    metadata,
    utf8,
    parsers: parsers as NonNullable<ParquetReadOptions['parsers']>,
    onChunk: ({ columnData }) => parts.push(columnData),
  })
  const values = concatValues(parts)
  if (values.length !== rows) throw new Error(`a column has ${values.length} of ${rows} values`)
  return values
}

export function concatValues(parts: readonly Values[]): Values {
  if (parts.length === 1) return parts[0] as Values
  const values: unknown[] = []
  for (const part of parts) for (let at = 0; at < part.length; at++) values.push(part[at])
  return values
}
