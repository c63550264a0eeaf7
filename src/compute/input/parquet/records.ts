/**
 * The Parquet reader: gives the rows of the row groups that begin in a split, decoded by the user's hyparquet. The columns of
 * one row group are in memory at a time, so the writer of the file decides how much that is. Rows are made batch by batch.
 */
import type { AsyncBuffer, Compressors, FileMetaData, ParquetReadOptions } from 'hyparquet'
import { ConfigurationError, CorruptDataError, SchemaMismatchError } from '../../../errors.ts'
import { detectContainer } from '../../../runtime/reading/compression.ts'
import { latin1 } from '../../../runtime/reading/encoding.ts'
import { type Batch, damagedFileError } from '../bad-record.ts'
import { missingColumnError } from '../column-names.ts'
import { createRowBuilder } from '../row-builder.ts'
import type { ReadAt, Split } from '../splits.ts'
import { createParsers, type RawKind, relabel } from './logical-types.ts'

type Library = typeof import('hyparquet')
/** The values of a column in a row group, in pages. */
type Pages = ArrayLike<unknown>[]

const batchRows = 512

/** The import is inside `try`, so that bundlers treat the package as optional. */
async function loadHyparquet(): Promise<Library> {
  try {
    return await import('hyparquet')
  } catch (cause) {
    throw new ConfigurationError('parquet() needs hyparquet: npm install hyparquet', { cause })
  }
}

async function loadCompressors(path: string, codecs: ReadonlySet<string>): Promise<Compressors> {
  if (codecs.has('LZO'))
    throw new SchemaMismatchError(`${path} is compressed with LZO; write it with zstd or Snappy`)
  try {
    return (await import('hyparquet-compressors')).compressors
  } catch (cause) {
    const needed = [...codecs].find((codec) => !['UNCOMPRESSED', 'SNAPPY', 'ZSTD'].includes(codec))
    if (needed !== undefined) {
      const message = `${path} is compressed with ${needed}, which needs: npm install hyparquet-compressors`
      throw new ConfigurationError(message, { cause })
    }
    const { decompress } = await import('fzstd')
    return { ZSTD: (bytes) => decompress(bytes) }
  }
}

export async function* readParquet(read: ReadAt, split: Split): AsyncGenerator<Batch> {
  const library = await loadHyparquet()
  const { path, sizeBytes } = split.file
  const file = {
    byteLength: sizeBytes,
    slice: async (from: number, to = sizeBytes) => bufferOf(await read(from, to - from)),
  }
  try {
    const metadata = await readMetadata(library, file, split)
    const columns = selectColumns(relabel(metadata), split)
    const build = createRowBuilder([...columns.keys()])
    const chunks = metadata.row_groups.flatMap((group) => group.columns)
    const codecs = chunks.flatMap(({ meta_data: chunk }) =>
      chunk && columns.has(`${chunk.path_in_schema[0]}`) ? chunk.codec : [],
    )
    const compressors = await loadCompressors(path, new Set(codecs))
    let rowEnd = 0
    for (const group of metadata.row_groups) {
      const rowStart = rowEnd
      rowEnd += Number(group.num_rows)
      const position = Math.min(
        Number(group.columns[0]?.meta_data?.data_page_offset ?? 0),
        sizeBytes - 1,
      )
      if (position < split.start || position >= split.end || rowEnd === rowStart) continue
      const range = { file, metadata, compressors, rowStart, rowEnd }
      const pages = await readPages(library, range, columns, split)
      yield* toBatches(pages, rowEnd - rowStart, build)
    }
  } catch (cause) {
    throw damagedFileError(path, cause)
  }
}

function bufferOf(bytes: Uint8Array): ArrayBuffer {
  const isWhole = bytes.length === bytes.buffer.byteLength
  return (isWhole ? bytes : new Uint8Array(bytes)).buffer as ArrayBuffer
}

async function readMetadata(
  library: Library,
  file: AsyncBuffer,
  split: Split,
): Promise<FileMetaData> {
  try {
    return await library.parquetMetadataAsync(file)
  } catch (cause) {
    const { path } = split.file
    const head = new Uint8Array(await file.slice(0, Math.min(512, file.byteLength)))
    const magic = latin1(head.subarray(0, 4))
    if (magic === 'PAR1') throw cause
    if (magic === 'PARE')
      throw new SchemaMismatchError(`${path} is encrypted; expected plain Parquet`, { cause })
    const name = detectContainer(head)?.name
    const what = name === 'gzip' || name === 'zstd' ? `compressed as a whole with ${name}` : name
    throw new CorruptDataError(
      `${path} is ${what ?? 'of another format'}; expected a Parquet file`,
      { cause },
    )
  }
}

/** @throws {SchemaMismatchError} the file lacks a column that the input names. */
function selectColumns(all: Map<string, RawKind>, { input, file, partition = {} }: Split) {
  for (const name of [...(input.columns ?? []), ...Object.keys(input.types ?? {})]) {
    if (!all.has(name) && !Object.hasOwn(partition, name))
      throw missingColumnError(file.path, name, [...all.keys()])
  }
  return new Map([...all].filter(([name]) => input.columns?.includes(name) ?? true))
}

async function readPages(
  library: Library,
  range: Pick<ParquetReadOptions, 'file' | 'metadata' | 'compressors' | 'rowStart' | 'rowEnd'>,
  columns: ReadonlyMap<string, RawKind>,
  { input }: Split,
): Promise<Pages[]> {
  const pages = new Map([...columns.keys()].map((name): [string, Pages] => [name, []]))
  for (const kind of new Set(columns.values())) {
    await library.parquetRead({
      ...range,
      columns: [...columns.keys()].filter((name) => columns.get(name) === kind),
      parsers: createParsers(kind, input),
      onChunk: ({ columnName, columnData }) => pages.get(columnName)?.push(columnData),
    })
  }
  return [...pages.values()]
}

function* toBatches(
  columns: readonly Pages[],
  rows: number,
  build: (values: readonly unknown[]) => unknown,
): Generator<Batch> {
  for (const pages of columns) {
    const valueCount = pages.reduce((sum, page) => sum + page.length, 0)
    if (valueCount !== rows)
      throw new Error(`a column has ${valueCount} values in a group of ${rows} rows`)
  }
  const pages: Pages = columns.map(() => [])
  const offsets = columns.map(() => 0)
  for (let left = rows; left > 0; ) {
    let count = Math.min(left, batchRows)
    for (const [index, rest] of columns.entries()) {
      while (offsets[index] === pages[index]?.length) {
        pages[index] = rest.shift() as Pages[number]
        offsets[index] = 0
      }
      count = Math.min(count, (pages[index] as Pages[number]).length - (offsets[index] as number))
    }
    yield buildRows(pages, offsets, count, build)
    for (const index of offsets.keys()) offsets[index] = (offsets[index] as number) + count
    left -= count
  }
}

function buildRows(
  pages: Pages,
  offsets: readonly number[],
  count: number,
  build: (values: readonly unknown[]) => unknown,
): Batch {
  const values: unknown[] = pages.map(() => null)
  const batch: Batch = new Array(count)
  for (let row = 0; row < count; row++) {
    for (let index = 0; index < pages.length; index++)
      values[index] = (pages[index] as Pages[number])[(offsets[index] as number) + row]
    batch[row] = build(values)
  }
  return batch
}
