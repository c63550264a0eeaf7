/**
 * Reads a top-level column of a row group by ranges of rows. Of each of its leaves it holds the dictionary, and the
 * bytes of one page.
 *
 * Parquet stores each leaf of a nested column as a sequence of entries with two levels (Melnik et al., "Dremel", 2010).
 * The repetition level is 0 where a new row begins. The definition level tells how much of the path to the leaf is
 * present, and only an entry with the highest one has a value.
 */
import type { SchemaTree } from 'hyparquet'
import type { ChunkPage, ChunkPages } from './chunk-pages.ts'
import {
  assembleRows,
  type Converter,
  concatValues,
  convertValues,
  type Leaf,
  type LeafRange,
  type Values,
} from './conversion.ts'
import { lengthBytes, openValues, type TakeValues } from './page-values.ts'
import { RunReader } from './run-reader.ts'

/** Gives the values of the next rows. */
export type TakeRows = (rows: number) => Promise<Values>

interface OpenPage {
  readonly repetition: RunReader
  readonly definition: RunReader
  readonly takeValues: TakeValues
  /** The entries whose definition level has not been read. */
  left: number
  /** Repetition levels that were read to find the end of a row. */
  ahead: Int32Array
}

const levelsAtOnce = 2 ** 14
/** Up to this size, a dictionary of 64-bit integers is turned into `bigint`s once, and not for each row. */
const boxedMax = 2 ** 14
const noLevels = new Int32Array()

export function createColumnReader(
  converter: Converter,
  column: SchemaTree,
  leaves: readonly Leaf[],
  chunks: readonly ChunkPages[],
): TakeRows {
  const readers = leaves.map((leaf, at) =>
    createLeafReader(converter, leaf, chunks[at] as ChunkPages),
  )
  const isFlat = column.children.length === 0 && leaves[0]?.repetitionMax === 0
  return async (rows) => {
    const ranges = await Promise.all(readers.map((take) => take(rows)))
    if (!isFlat) return assembleRows(converter, column, leaves, ranges, rows)
    const { definition, values } = ranges[0] as LeafRange
    return values.length === rows ? values : withNulls(values, definition)
  }
}

function withNulls(values: Values, definition: Int32Array): Values {
  const all: unknown[] = new Array(definition.length)
  for (let row = 0, at = 0; row < definition.length; row++)
    all[row] = definition[row] === 0 ? null : values[at++]
  return all
}

function createLeafReader(
  converter: Converter,
  leaf: Leaf,
  pages: ChunkPages,
): (rows: number) => Promise<LeafRange> {
  let dictionary: Values | undefined
  let current: OpenPage | undefined
  /** Shared by all ranges without nulls, which saves an array for each. */
  let allDefined = noLevels

  function takeDefinition({ definition: levels }: OpenPage, entries: number, levelMax: number) {
    if (levels.skipRepeated(levelMax, entries)) {
      if (allDefined.length < entries) allDefined = new Int32Array(entries).fill(levelMax)
      return { definition: allDefined.subarray(0, entries), defined: entries }
    }
    const definition = levels.read(new Int32Array(entries))
    return { definition, defined: countEqual(definition, levelMax) }
  }

  async function nextPage(): Promise<OpenPage | undefined> {
    while (current === undefined || current.left === 0) {
      const { value: page } = await pages.next()
      if (page === undefined) return undefined
      if (page.header.kind === 'data') current = await openPage(converter, leaf, page, dictionary)
      else {
        const entries = await convertValues(converter, leaf, page.body, page.header.count)
        dictionary = entries.length > boxedMax ? entries : Array.from(entries)
      }
    }
    return current
  }

  return async (rows) => {
    const parts: LeafRange[] = []
    let rowsLeft = rows
    // A repeated field can continue its last row on the next page.
    while (rowsLeft > 0 || leaf.repetitionMax > 0) {
      const page = await nextPage()
      if (page === undefined) break
      const { repetition, entries, begun } =
        leaf.repetitionMax > 0 ? takeRepetition(page, rowsLeft) : takeSingle(page, rowsLeft)
      if (entries === 0) break
      rowsLeft -= begun
      page.left -= entries
      const { definition, defined } = takeDefinition(page, entries, leaf.definitionMax)
      const values = await page.takeValues(defined)
      parts.push({ repetition, definition, values })
    }
    if (rowsLeft > 0) throw new Error('a column has fewer rows than its row group')
    return {
      repetition: concatLevels(parts.map((part) => part.repetition)),
      definition: concatLevels(parts.map((part) => part.definition)),
      values: concatValues(parts.map((part) => part.values)),
    }
  }
}

function takeSingle({ left }: OpenPage, rows: number) {
  const entries = Math.min(left, rows)
  return { repetition: noLevels, entries, begun: entries }
}

/** Takes entries in which at most `rows` rows begin. A row begins at each level 0. */
function takeRepetition(page: OpenPage, rows: number) {
  if (page.ahead.length === 0)
    page.ahead = page.repetition.read(new Int32Array(Math.min(page.left, levelsAtOnce)))
  const { ahead } = page
  let entries = 0
  let begun = 0
  for (; entries < ahead.length; entries++) {
    if (ahead[entries] !== 0) continue
    if (begun === rows) break
    begun += 1
  }
  page.ahead = ahead.subarray(entries)
  return { repetition: ahead.subarray(0, entries), entries, begun }
}

async function openPage(
  converter: Converter,
  leaf: Leaf,
  { header: { count, encoding, levelBytes }, levels, body }: ChunkPage,
  dictionary: Values | undefined,
): Promise<OpenPage> {
  let bytes = body
  /**
   * In a page of version 1, the levels precede the values, each kind with its length. Version 2 has the lengths in the
   * header.
   */
  function takeSection(levelMax: number): Uint8Array {
    if (levelMax === 0) return bytes.subarray(0, 0)
    const length = new DataView(bytes.buffer, bytes.byteOffset, bytes.length).getUint32(0, true)
    const section = bytes.subarray(lengthBytes, lengthBytes + length)
    bytes = bytes.subarray(lengthBytes + length)
    return section
  }
  const { repetitionMax, definitionMax } = leaf
  const [repetition, definition] = levelBytes
    ? [levels.subarray(0, levelBytes.repetition), levels.subarray(levelBytes.repetition)]
    : [takeSection(repetitionMax), takeSection(definitionMax)]
  const encoded = { bytes, encoding, countValues: () => countValues(definition, leaf, count) }
  return {
    repetition: levelReader(repetition, repetitionMax),
    definition: levelReader(definition, definitionMax),
    takeValues: await openValues(converter, leaf, encoded, dictionary),
    left: count,
    ahead: noLevels,
  }
}

const levelReader = (bytes: Uint8Array, levelMax: number): RunReader =>
  new RunReader(bytes, 32 - Math.clz32(levelMax))

const countValues = (definition: Uint8Array, { definitionMax }: Leaf, entries: number): number =>
  countEqual(levelReader(definition, definitionMax).read(new Int32Array(entries)), definitionMax)

function countEqual(levels: Int32Array, level: number): number {
  let count = 0
  for (let at = 0; at < levels.length; at++) if (levels[at] === level) count += 1
  return count
}

function concatLevels(parts: readonly Int32Array[]): Int32Array {
  if (parts.length === 1) return parts[0] as Int32Array
  const levels = new Int32Array(parts.reduce((sum, part) => sum + part.length, 0))
  let at = 0
  for (const part of parts) {
    levels.set(part, at)
    at += part.length
  }
  return levels
}
