/**
 * File discovery: the files that match a glob pattern, and what log rotation has made of them.
 */
import type { Disk, FileStatus } from '../runtime/disk.ts'
import { globExpression, listGlobFolders } from '../runtime/text/glob.ts'

export interface FoundFile extends FileStatus {
  readonly path: string
  /** The path without the suffix of rotation: `app.log` for `app.log.2.gz`. */
  readonly name: string
  readonly isRotated: boolean
  readonly isCompressed: boolean
}

export interface FilePatterns {
  matches(name: string): boolean
  /** The oldest first, and examined in this order: a copy is never seen in a later state than its original. */
  find(): Promise<FoundFile[]>
}

/** The limit includes rotated files. Above it, the oldest are skipped. */
const filesMax = 4_096
const rotationSuffix = /(?:\.(\d{1,4})|[.-]\d{4}-?\d\d-?\d\d[\d_-]*)?(?:\.gz)?$/

export function filePatterns(
  disk: Disk,
  patterns: readonly string[],
  onError: (path: string, error: unknown) => undefined,
): FilePatterns {
  const expressions = patterns.map(globExpression)
  const matches = (name: string): boolean => expressions.some((pattern) => pattern.test(name))

  function parsePath(path: string) {
    const [suffix = '', number = 0] = rotationSuffix.exec(path) ?? []
    const name = [path.slice(0, path.length - suffix.length), path].find(matches)
    if (name === undefined) return []
    const isRotated = name !== path
    const isCompressed = path.endsWith('.gz')
    const age = isRotated ? 1 + 2 * Number(number) + Number(isCompressed) : 0
    return [{ path, name, isRotated, isCompressed, age }]
  }

  async function find(): Promise<FoundFile[]> {
    const entries = patterns.map((pattern) => listGlobFolders(disk, pattern, onError))
    const paths = new Set((await Promise.all(entries)).flat())
    const files = [...paths].flatMap(parsePath).sort((a, b) => b.age - a.age)
    if (files.length > filesMax) {
      onError(patterns.join(' '), `${files.length} files match; expected at most ${filesMax}`)
    }
    const existing: FoundFile[] = []
    for (const file of files.slice(-filesMax)) {
      const status = await disk.stat(file.path).catch((error) => onError(file.path, error))
      if (status !== undefined) existing.push({ ...file, ...status })
    }
    return existing
  }

  return { matches, find }
}
