/**
 * File discovery: the files that match a pattern, and the files around them. A name decides only whether unknown content
 * is collected. Which file continues which is decided by content, in `file-tracker.ts`.
 */
import { type Disk, type FileStatus, lockFileNames } from '../../../core/runtime/disk.ts'
import { listGlobFolders } from '../../../core/runtime/text/glob.ts'
import type { LogSource } from './sources.ts'

/**
 * Whether content that no stream has is collected:
 * - `followed` and `numbered` (`app.log.2.gz`): always.
 * - `archived`: unless it is older than the checkpoints. Release 0.5 did not list these files, so it may have collected
 *   their lines under another name and then forgotten the checkpoint.
 * - `sibling`: never.
 */
export type FileRole = 'followed' | 'numbered' | 'archived' | 'sibling'

export interface ListedFile {
  readonly path: string
  /** The followed path that it was rotated from, if its name tells: `app.log` for `app.log.2.gz`. Or else `path`. */
  readonly name: string
  readonly role: FileRole
  /** Of two files of one name, the older has the larger age. */
  readonly age: number
}

export type FoundFile = ListedFile & FileStatus

export interface FilePatterns {
  /** The first source that the name of a stream belongs to. */
  sourceOf(name: string): LogSource | undefined
  /**
   * @param wants selects the siblings to include in `files`.
   * @returns `files` with the oldest first, and examined in this order, so that a copy is never seen in a later state than
   * its original.
   */
  find(
    wants: (sibling: string) => boolean,
  ): Promise<{ readonly files: FoundFile[]; readonly siblings: ReadonlySet<string> }>
}

export interface DiscoveryReports {
  unreadable(path: string, error: unknown): undefined
  unmatched(pattern: string): void
}

/** The limit includes rotated files. Above it, the oldest are skipped. */
const filesMax = 4_096
const siblingsMax = 16_384
/** What rotation appends to a name: `.2`, `-20260131`, and either with `.gz`. It also matches the empty suffix. */
const numberedSuffix = /(?:\.(\d{1,4})|[.-]\d{4}-?\d\d-?\d\d[\d_-]*)?(?:\.gz)?$/
const datedSuffix = /^(?:[.-]\d[\d.T_-]*)?(?:\.gz)?$/
/** `*`, `?`, `[a-z]` and `{one,other}`. */
const wildcards = /\*+|\?|\[[!^]?(?:\w-\w|[\w.])+\]|\{[^{}/,]*(?:,[^{}/,]*)+\}/g

const folderOf = (path: string): string => path.slice(0, path.lastIndexOf('/') + 1)

/**
 * Translates a wildcard into a regular expression. Brackets and braces also match themselves, because a name can
 * contain them.
 */
function wildcardSource(wildcard: string): string {
  if (wildcard[0] === '*') return '[^/]*'
  if (wildcard === '?') return '[^/]'
  const inner = wildcard.slice(1, -1)
  if (wildcard[0] === '{')
    return `(?:${[...inner.split(',').map(patternSource), RegExp.escape(wildcard)].join('|')})`
  const members = inner
    .replace(/^[!^]/, '^/')
    .replace(/(\w)-(\w)/g, (range, first, last) => (first <= last ? range : ''))
  return `(?:[${members}]|${RegExp.escape(wildcard)})`
}

function patternSource(pattern: string): string {
  const found = pattern.match(wildcards) ?? []
  const parts = pattern.split(wildcards)
  return parts
    .map((part, at) => RegExp.escape(part) + (found[at] ? wildcardSource(found[at]) : ''))
    .join('')
}

function compile(written: string) {
  const pattern = written.endsWith('/') ? `${written}*` : written
  return {
    file: new RegExp(`^${patternSource(pattern)}$`),
    folder: new RegExp(`^${patternSource(folderOf(pattern))}$`),
    glob: pattern.replace(wildcards, '*'),
  }
}

/** Closing any descriptor of a SQLite file releases the locks that this process has on it, so none may be opened. */
function isDatabase(path: string, paths: ReadonlySet<string>): boolean {
  const base = path.replace(/-(?:wal|shm|journal)$/, '')
  return /\.(?:db|sqlite3?)$/.test(base) || paths.has(`${base}-wal`) || paths.has(`${base}-shm`)
}

/** The names that `path` continues with a number or a date, the shortest first. */
function undatedNames(path: string): string[] {
  const start = path.lastIndexOf('/') + 1
  const cuts = [...path.slice(start).matchAll(/[.-]/g)].map(({ index }) => start + index)
  return cuts.filter((at) => datedSuffix.test(path.slice(at))).map((at) => path.slice(0, at))
}

export function filePatterns(
  disk: Disk,
  sources: readonly LogSource[],
  { unreadable, unmatched }: DiscoveryReports,
): FilePatterns {
  const compiled = sources.map((source) => ({
    source,
    followed: compile(source.path),
    rotated: source.rotated === undefined ? undefined : compile(source.rotated),
  }))
  const matches = (name: string) => compiled.some(({ followed }) => followed.file.test(name))
  const archiveOf = (path: string) => compiled.find(({ rotated }) => rotated?.file.test(path))
  /** By the path of a link. Kept while the link dangles, as it does during a rotation. */
  const links = new Map<string, { readonly id: string | undefined; readonly target?: string }>()
  let isFirst = true

  /** @param linkTo the followed link of each target. */
  function classify(path: string, linkTo: ReadonlyMap<string, string>): ListedFile {
    const [suffix = '', number = 0] = numberedSuffix.exec(path) ?? []
    // A higher number is older, and of two files with one number the compressed one is.
    const age = 1 + 2 * Number(number) + Number(path.endsWith('.gz'))
    const stem = path.slice(0, path.length - suffix.length)
    if (suffix !== '' && matches(stem)) return { path, name: stem, role: 'numbered', age }
    if (matches(path)) return { path, name: path, role: 'followed', age: 0 }
    const name = undatedNames(path)
      .map((undated) => linkTo.get(undated) ?? undated)
      .find(matches)
    if (name !== undefined) return { path, name, role: 'archived', age: 1 }
    const archive = archiveOf(path)
    if (archive === undefined) return { path, name: path, role: 'sibling', age: 1 }
    const { source, followed } = archive
    return {
      path,
      name: followed.glob.includes('*') ? path : source.path,
      role: 'archived',
      age: 1,
    }
  }

  async function list({ glob, folder }: ReturnType<typeof compile>): Promise<string[]> {
    const paths = await listGlobFolders(disk, glob, unreadable)
    return paths.filter((path) => folder.test(folderOf(path)))
  }

  /** Resolves a link again only when it leads to another file. */
  async function trackLink(path: string, id: string | undefined): Promise<void> {
    if (links.has(path) && links.get(path)?.id === id) return
    const target = await disk.linkTarget?.(path).catch((error) => unreadable(path, error))
    links.set(path, target === undefined ? { id } : { id, target })
  }

  /** Lists the folders of the patterns, and those that followed links lead into, where their targets are rotated. */
  async function listAll(): Promise<ListedFile[]> {
    const patterns = compiled.flatMap(({ followed, rotated }) => [followed, rotated ?? []].flat())
    const paths = new Set((await Promise.all(patterns.map(list))).flat())
    const linkTo = new Map<string, string>()
    for (const [path, { target }] of links) {
      if (!paths.has(path)) links.delete(path)
      else if (target !== undefined) linkTo.set(target, path)
    }
    for (const folder of new Set([...linkTo.keys()].map(folderOf))) {
      const names = await disk.list(folder || '.').catch((error) => unreadable(folder, error))
      for (const name of names ?? []) if (!linkTo.has(folder + name)) paths.add(folder + name)
    }
    return [...paths]
      .filter((path) => !isDatabase(path, paths))
      .map((path) => classify(path, linkTo))
      .filter(
        ({ path, name }) =>
          !lockFileNames.includes(path.slice(folderOf(path).length)) || matches(name),
      )
  }

  const find: FilePatterns['find'] = async (wants) => {
    if (isFirst) {
      const paths = (await Promise.all(compiled.map(({ followed }) => list(followed)))).flat()
      for (const path of paths.filter(matches)) await trackLink(path, undefined)
    }
    const listed = await listAll()
    const siblings = listed.filter(({ role }) => role === 'sibling')
    const named = listed.filter(({ role }) => role !== 'sibling').sort((a, b) => b.age - a.age)
    if (named.length > filesMax) {
      const patterns = sources.map(({ path }) => path).join(' ')
      unreadable(patterns, `${named.length} files match; expected at most ${filesMax}`)
    }
    const wanted = siblings.filter(({ path }) => wants(path)).slice(-siblingsMax)
    const files: FoundFile[] = []
    for (const file of [...wanted, ...named.slice(-filesMax)]) {
      const { path, role } = file
      const status = await disk
        .stat(path)
        .catch((error) => (role === 'sibling' ? undefined : unreadable(path, error)))
      if (role === 'followed') await trackLink(path, status?.id)
      if (status !== undefined) files.push({ ...file, ...status })
    }
    for (const { source, followed } of isFirst ? compiled : []) {
      if (!files.some(({ name }) => followed.file.test(name))) unmatched(source.path)
    }
    isFirst = false
    return { files, siblings: new Set(siblings.map(({ path }) => path)) }
  }

  return {
    find,
    sourceOf: (name) =>
      (compiled.find(({ followed }) => followed.file.test(name)) ?? archiveOf(name))?.source,
  }
}
