/**
 * Sources of input files: the file system, and a wrapper that reads the small files of a task ahead.
 */
import type { FileSource, SourceFile } from '../../../core/ports/data/object-store.ts'
import type { Disk } from '../../../core/runtime/disk.ts'
import { globExpression, listGlobFolders } from '../../../core/runtime/text/glob.ts'

const concurrentStatsMax = 64
const filesAhead = 16
const smallFileBytes = 2 ** 19

export function diskSource(disk: Disk): FileSource {
  const isSame = async ({ path, revision }: SourceFile) =>
    (await disk.stat(path))?.revision === revision

  async function* find(pattern: string, depth: number): AsyncGenerator<SourceFile> {
    const expression = globExpression(pattern)
    const entries = await listGlobFolders(disk, pattern, (_path, error) => {
      throw error
    })
    yield* walk(
      entries.filter((entry) => expression.test(entry)),
      depth,
    )
  }

  async function listFolder(path: string): Promise<string[]> {
    const names = await disk.list(path).catch((error) => {
      if (error?.details?.system === 'ENOTDIR') return []
      throw error
    })
    return names.map((name) => `${path}/${name}`)
  }

  async function* walk(paths: readonly string[], depth: number): AsyncGenerator<SourceFile> {
    for (let first = 0; first < paths.length; first += concurrentStatsMax) {
      const batch = paths.slice(first, first + concurrentStatsMax)
      const statuses = await Promise.all(batch.map((path) => disk.stat(path)))
      for (const [index, path] of batch.entries()) {
        const status = statuses[index]
        if (status) yield { path, sizeBytes: status.sizeBytes, revision: status.revision }
        else if (depth > 1) yield* walk(await listFolder(path), depth - 1)
      }
    }
  }

  return {
    find: (pattern) => find(pattern, 1),
    findBelow: (folders, depthMax) => find(`${folders}/*`, depthMax),
    async read(file, position, length) {
      if (!(await isSame(file))) return undefined
      const opened = await disk.open(file.path, 'read')
      const bytes = await opened.readAt(position, length).finally(() => opened.close())
      return (await isSame(file)) ? bytes : undefined
    },
  }
}

/**
 * Reads each small file in one request, and several at a time.
 * @returns a function that gives the source for the file at an index. Call it in the order of the files.
 */
export function readAhead(
  source: FileSource,
  files: readonly SourceFile[],
): (index: number) => Pick<FileSource, 'read'> {
  const contents = new Map<number, Promise<Uint8Array | undefined>>()
  let requested = 0
  return (index) => {
    for (; requested < Math.min(files.length, index + filesAhead); requested++) {
      const file = files[requested] as SourceFile
      if (file.sizeBytes > smallFileBytes) continue
      const content = source.read(file, 0, file.sizeBytes)
      content.catch(() => {}) // the scan may end before it reaches this file
      contents.set(requested, content)
    }
    const content = contents.get(index)
    contents.delete(index)
    if (content === undefined) return source
    return {
      read: async (_file, position, length) =>
        (await content)?.subarray(position, position + length),
    }
  }
}
