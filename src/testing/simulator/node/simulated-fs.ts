/**
 * The commonly used part of `node:fs/promises`, on the simulated disk with all of its faults. A file that is not on that disk
 * is looked up among the program's real files (under its working directory or any `node_modules`), which are read-only, as in
 * a container image.
 */
import fs from 'node:fs'
import { join, resolve } from 'node:path'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import {
  applyEncoding,
  createStats,
  type Data,
  type Encoding,
  FileHandle,
  type FileStats,
  fsError,
  rethrowFs,
} from './simulated-file-handle.ts'

type Path = string | URL | Uint8Array

const realReadFile: typeof fs.readFileSync = fs.readFileSync
const realStat: typeof fs.statSync = fs.statSync
const realList: typeof fs.readdirSync = fs.readdirSync

export function isProgramFile(path: unknown): boolean {
  const text = resolve(toPath(path as Path))
  return text.includes('/node_modules/') || text.startsWith(join(process.cwd(), '/'))
}

/** Returns functions named as in `node:fs/promises`. */
export function createSimulatedFs({ disk }: Runtime): Readonly<Record<string, unknown>> {
  async function open(input: Path, flags: string | number = 'r'): Promise<FileHandle> {
    const path = toPath(input)
    const mode = modes.get(flags)
    if (mode === undefined) throw new Error(`a simulated world opens no file with flags ${flags}`)
    if (mode.isNew && (await exists(path))) throw fsError('EEXIST', 'file already exists', path)
    const file = await disk.open(path, mode.how).catch(rethrowFs(path))
    if (mode.truncates) await file.truncate(0).catch(rethrowFs(path))
    return new FileHandle(file, path, mode.appends)
  }

  const exists = (path: string): Promise<boolean> =>
    disk.open(path, 'read').then(
      (file) => file.close().then(() => true),
      () => false,
    )

  async function withFile<Value>(
    path: Path,
    flags: string,
    work: (file: FileHandle) => Promise<Value>,
  ): Promise<Value> {
    const file = await open(path, flags)
    try {
      return await work(file)
    } finally {
      await file.close()
    }
  }

  async function readFile(path: Path | FileHandle, encoding?: Encoding): Promise<string | Buffer> {
    if (path instanceof FileHandle) return path.readFile(encoding)
    try {
      return await withFile(path, 'r', (file) => file.readFile(encoding))
    } catch (error) {
      return fallBackToReal(path, error, () => applyEncoding(realReadFile(toPath(path)), encoding))
    }
  }

  async function stat(input: Path): Promise<FileStats> {
    const path = toPath(input)
    try {
      return await withFile(path, 'r', (file) => file.stat())
    } catch (error) {
      if ((await disk.list(path)).length > 0) return createStats(0, true)
      return fallBackToReal(path, error, () => {
        const real = realStat(path)
        return createStats(real.size, real.isDirectory())
      })
    }
  }

  async function remove(input: Path, options?: { readonly force?: boolean }): Promise<void> {
    const path = toPath(input)
    const removed = await disk.remove(path).catch(rethrowFs(path))
    if (!removed && options?.force !== true) throw fsError('ENOENT', 'no such file', path)
  }

  return {
    open,
    readFile,
    writeFile: (path: Path, data: Data, options?: Encoding & { readonly flag?: string }) =>
      withFile(path, options?.flag ?? 'w', (file) => file.appendFile(data, options)),
    appendFile: (path: Path, data: Data, options?: Encoding) =>
      withFile(path, 'a', (file) => file.appendFile(data, options)),
    stat,
    lstat: stat,
    access: async (path: Path) => void (await stat(path)),
    async readdir(input: Path) {
      const path = toPath(input)
      const names = await disk.list(path)
      if (names.length > 0) return names
      return isProgramFile(path) && isRealFolder(path) ? realList(path) : names
    },
    mkdir: (path: Path) => disk.makeDirectory(toPath(path)).catch(rethrowFs(toPath(path))),
    rename: (source: Path, target: Path) =>
      disk.rename(toPath(source), toPath(target)).catch(rethrowFs(toPath(source))),
    unlink: (path: Path) => remove(path),
    rm: remove,
    truncate: (path: Path, sizeBytes = 0) =>
      withFile(path, 'r+', (file) => file.truncate(sizeBytes)),
  }
}

const modes: ReadonlyMap<string | number, Mode> = new Map([
  ['r', { how: 'read', truncates: false, appends: false, isNew: false }],
  ['r+', { how: 'update', truncates: false, appends: false, isNew: false }],
  ['w', { how: 'create', truncates: true, appends: false, isNew: false }],
  ['w+', { how: 'create', truncates: true, appends: false, isNew: false }],
  ['wx', { how: 'create', truncates: false, appends: false, isNew: true }],
  ['a', { how: 'create', truncates: false, appends: true, isNew: false }],
  ['a+', { how: 'create', truncates: false, appends: true, isNew: false }],
])
interface Mode {
  readonly how: 'read' | 'update' | 'create'
  readonly truncates: boolean
  readonly appends: boolean
  readonly isNew: boolean
}

/** Reads one of the program's real files if the simulated disk has no file at that path. */
function fallBackToReal<Value>(path: Path, error: unknown, real: () => Value): Value {
  if ((error as { readonly code?: unknown }).code !== 'ENOENT' || !isProgramFile(path)) throw error
  return real()
}

function isRealFolder(path: string): boolean {
  return realStat(path, { throwIfNoEntry: false })?.isDirectory() ?? false
}

function toPath(path: Path): string {
  if (path instanceof URL) return decodeURIComponent(path.pathname)
  return typeof path === 'string' ? path : Buffer.from(path).toString()
}
