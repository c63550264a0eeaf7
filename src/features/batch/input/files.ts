/**
 * The files of an input, and the columns that their folders name (Hive partitioning: `sales/year=2026/part-0.parquet`).
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { FileSource, SourceFile } from '../../../core/ports/data/object-store.ts'
import type { Input } from './input.ts'

export type Partition = Readonly<Record<string, string | number | boolean | null>>

/** The process that begins a job sorts the list in memory. */
const filesMax = 1_000_000
const folderDepthMax = 8
/** What editors, archivers, Hadoop and Spark leave beside the data. */
const ignoredNames =
  /^(\.|~\$|__MACOSX$|Thumbs\.db$|_(SUCCESS|temporary|metadata|common_metadata|spark_metadata|delta_log)$|_(started|committed)_)|_\$folder\$$/

/**
 * Lists the files in path order.
 * @throws {InvalidArgumentError} if there are none, or too many.
 */
export async function listFiles(source: FileSource, { files }: Input): Promise<SourceFile[]> {
  const matches: SourceFile[] = []

  async function add(pattern: string, found: AsyncIterable<SourceFile>): Promise<void> {
    const parts = pattern.split('/')
    for await (const file of found) {
      const matched = file.path
        .split('/')
        .filter((_, level) => parts[level]?.startsWith('*') ?? true)
      if (matched.some((name) => name === '_delta_log' || name === '.hoodie')) {
        throw new InvalidArgumentError(
          `"${files}" is a Delta Lake or Hudi table, whose files include deleted rows; expected an export of the table`,
        )
      }
      if (file.path.endsWith('/') || matched.some((name) => ignoredNames.test(name))) continue
      if (matches.length === filesMax) {
        throw new InvalidArgumentError(
          `"${files}" matches more than ${filesMax} files; expected fewer and larger ones`,
        )
      }
      matches.push(file)
    }
  }

  await add(files, source.find(files))
  if (matches.length === 0) {
    const folders = files.replace(/\/$/, '')
    await add(folders, source.findBelow?.(folders, folderDepthMax) ?? findByLevel(source, folders))
  }
  if (matches.length > 0) return matches.sort((one, other) => (one.path < other.path ? -1 : 1))
  throw new InvalidArgumentError(`"${files}" matches no file; expected at least one`)
}

async function* findByLevel(source: FileSource, folders: string): AsyncGenerator<SourceFile> {
  for (let depth = 1; depth <= folderDepthMax; depth++)
    yield* source.find(folders + '/*'.repeat(depth))
}

/**
 * Returns the partition columns of each file. A column is a number or a boolean only if it is one in every folder, and never
 * in CSV.
 */
export function parsePartitions(input: Input, files: readonly SourceFile[]): Partition[] {
  const folderOf = ({ path }: SourceFile): string => path.slice(0, path.lastIndexOf('/') + 1)
  const paths = [...new Set(files.map(folderOf))]
  const all = paths.map((path) => (input.partitions === false ? [] : parseFolders(path)))
  const kinds = new Map<string, string>()
  for (const [name, text] of all.flat()) {
    if (text === null) continue
    const isText = input.format === 'csv' || Object.hasOwn(input.types ?? {}, name)
    const kind = isText ? 'string' : kindOf(text)
    kinds.set(name, (kinds.get(name) ?? kind) === kind ? kind : 'string')
  }
  const partitions = all.map((folders) =>
    Object.fromEntries(
      folders
        .filter(([name]) => input.columns?.includes(name) ?? true)
        .map(([name, text]) => [name, kinds.get(name) === 'string' ? text : JSON.parse(`${text}`)]),
    ),
  )
  const byFolder = new Map(paths.map((path, index) => [path, partitions[index]]))
  return files.map((file) => byFolder.get(folderOf(file)) as Partition)
}

function kindOf(text: string): string {
  if (text === 'true' || text === 'false') return 'boolean'
  return /^-?[\d.]{1,15}$/.test(text) && `${Number(text)}` === text ? 'number' : 'string'
}

function parseFolders(path: string): (readonly [name: string, text: string | null])[] {
  return path
    .split('/')
    .slice(0, -1)
    .flatMap((folder) => {
      const [, name, text = ''] = /^([^=]+)=([^=]*)$/.exec(folder) ?? []
      if (name === undefined || name === '__proto__') return []
      const isNull = text === '__HIVE_DEFAULT_PARTITION__' || text === 'NULL'
      return [[percentDecode(name), isNull ? null : percentDecode(text)] as const]
    })
}

function percentDecode(text: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    return text // a percent sign that escapes nothing
  }
}
