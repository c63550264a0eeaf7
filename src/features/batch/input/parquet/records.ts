/**
 * The Parquet reader: gives the rows of the row groups that begin in a split. It decodes the selected columns by ranges of rows,
 * so the size of a row group does not decide how much of the heap it takes.
 */
import type {
  AsyncBuffer,
  ColumnMetaData,
  Compressors,
  FileMetaData,
  RowGroup,
  SchemaTree,
} from 'hyparquet'
import {
  ConfigurationError,
  CorruptDataError,
  SchemaMismatchError,
} from '../../../../core/errors/errors.ts'
import { detectContainer } from '../../../../core/runtime/reading/compression.ts'
import { latin1 } from '../../../../core/runtime/reading/encoding.ts'
import { type Batch, damagedFileError } from '../bad-record.ts'
import { missingColumnError } from '../column-names.ts'
import { buildRows, intern } from '../row-builder.ts'
import type { ReadAt, Split } from '../splits.ts'
import { type ChunkPages, openChunks } from './chunk-pages.ts'
import { createColumnReader } from './column-reader.ts'
import { type Leaf, type Library, leavesOf, type Values } from './conversion.ts'
import { createParsers, type RawKind, relabel } from './logical-types.ts'

interface Column {
  readonly tree: SchemaTree
  readonly leaves: readonly Leaf[]
  readonly kind: RawKind
}

interface OpenFile {
  readonly library: Library
  readonly read: ReadAt
  readonly columns: readonly Column[]
  readonly compressors: Compressors
  readonly split: Split
}

const batchRows = 512
const rangeRowsMax = 8_192
/** About how much of the heap the values of a range take. */
const rangeBytes = 2 ** 23
const valueBytes = 32

/** The import is inside `try`, so that bundlers treat the package as optional. */
async function loadHyparquet(): Promise<Library> {
  try {
    return await import('hyparquet')
  } catch (cause) {
    throw new ConfigurationError('parquet() needs hyparquet: npm install hyparquet', { cause })
  }
}

async function loadCompressors(
  library: Library,
  path: string,
  codecs: ReadonlySet<string>,
): Promise<Compressors> {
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
    return {
      ZSTD: (bytes) => decompress(bytes),
      SNAPPY(bytes, length) {
        const page = new Uint8Array(length)
        library.snappyUncompress(bytes, page)
        return page
      },
    }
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
    const kinds = selectColumns(relabel(metadata), split)
    const columns = library
      .parquetSchema(metadata)
      .children.filter(({ element }) => kinds.has(element.name))
      .map((tree) => ({ tree, leaves: leavesOf(tree), kind: kinds.get(tree.element.name) }))
    const names = columns.map(({ tree }) => intern(tree.element.name))
    const groups = metadata.row_groups.filter((group) => beginsIn(group, split))
    const codecs = groups.flatMap((group) => chunksOf(group, columns).map(({ codec }) => codec))
    const compressors = await loadCompressors(library, path, new Set(codecs))
    const opened = { library, read, columns, compressors, split }
    for (const group of groups) {
      for await (const { values, rows } of readRanges(opened, group)) {
        for (let first = 0; first < rows; first += batchRows)
          yield buildRows(names, values, first, Math.min(batchRows, rows - first))
      }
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

function beginsIn({ columns, num_rows }: RowGroup, { file, start, end }: Split): boolean {
  const position = Math.min(
    Number(columns[0]?.meta_data?.data_page_offset ?? 0),
    file.sizeBytes - 1,
  )
  return position >= start && position < end && Number(num_rows) > 0
}

/** In the order of the leaves. */
function chunksOf(group: RowGroup, columns: readonly Column[]): ColumnMetaData[] {
  const own = group.columns.filter((chunk) => !chunk.file_path).map((chunk) => chunk.meta_data)
  const byPath = new Map(own.map((chunk) => [chunk?.path_in_schema.join('\0'), chunk]))
  return columns
    .flatMap(({ leaves }) => leaves)
    .map(({ path }) => {
      const chunk = byPath.get(path.join('\0'))
      if (chunk === undefined) throw new Error(`a row group lacks the column ${path.join('.')}`)
      return chunk
    })
}

async function* readRanges(
  { library, read, columns, compressors, split }: OpenFile,
  group: RowGroup,
): AsyncGenerator<{ values: Values[]; rows: number }> {
  const chunks = chunksOf(group, columns)
  const pages: ChunkPages[] = await openChunks(read, chunks, compressors)
  const readers = columns.map(({ tree, leaves, kind }) => {
    const converter = { library, parsers: createParsers(kind, split.input) }
    return createColumnReader(converter, tree, leaves, pages.splice(0, leaves.length))
  })
  const groupRows = Number(group.num_rows)
  const groupBytes = chunks.reduce(
    (sum, chunk) =>
      sum + Number(chunk.total_uncompressed_size) + valueBytes * Number(chunk.num_values),
    0,
  )
  const rangeRows = Math.min(rangeRowsMax, Math.ceil((groupRows * rangeBytes) / groupBytes))
  for (let first = 0; first < groupRows; first += rangeRows) {
    const rows = Math.min(rangeRows, groupRows - first)
    yield { values: await Promise.all(readers.map((take) => take(rows))), rows }
  }
}
