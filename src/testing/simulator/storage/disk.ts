/**
 * The disk of a simulated machine. A write is not durable until `sync`, nor a directory entry until `syncDirectory`. Killing a
 * process loses nothing. A power cut keeps what was synced and a random part of the rest: all, nothing, a prefix of the
 * writes, or single sectors.
 */
import { OutcomeUnknownError, UnavailableError } from '../../../core/errors/errors.ts'
import {
  type Disk,
  type DiskFile,
  type FileStatus,
  type FolderLock,
  folderInUseError,
  type OpenMode,
} from '../../../core/runtime/disk.ts'
import { type Incarnation, never } from '../machines/incarnation.ts'
import { randomStream } from '../network/network-conditions.ts'
import type { Draws } from '../seeded-random.ts'
import type { SimulationContext } from '../simulation-context.ts'
import { createFileNode, type FileNode, sectorBytes } from './disk-file.ts'

export interface MachineDisk {
  disk(owner: Incarnation): Disk
  /** Power cut; with `torn` the sectors being written tear in the middle. */
  crash(torn: boolean): void
  /** Replaces the disk with an empty one. */
  lose(): void
  /** Flips a bit in a durable sector that `mayRot` allows, and returns its location, if any. */
  rot(draws: Draws, mayRot: MayRot): string | undefined
  holds(path: string, sizeBytes: number): boolean
}

/** Whether a majority of replicas would still have this sector intact. */
export type MayRot = (path: string, sector: number) => boolean

/** A directory change that is not durable yet, and the folders whose sync makes it durable. */
interface NameChange {
  readonly folders: readonly string[]
  apply(names: Map<string, FileNode>): void
}

/** Folders that are always there. */
const roots = ['', '/', '.'] as const
const times = { quick: 30, sync: 2_000 } as const

export function createDisk(core: SimulationContext, machine: string): MachineDisk {
  const { scheduler, conditions } = core
  // Processes see `names`. It always equals `durableNames` with `changes` applied in order.
  let names = new Map<string, FileNode>()
  let durableNames = new Map<string, FileNode>()
  let changes: NameChange[] = []
  const folders = new Set<string>(roots)
  const statusOf = fileStatuses()
  const lock = folderLocks(makeDirectory)
  const faults = conditions.diskOf(machine)
  const crashDraws = randomStream(core.key, `disk crash of ${machine}`)

  function change(folderPaths: readonly string[], apply: NameChange['apply']): void {
    apply(names)
    changes.push({ folders: folderPaths, apply })
  }

  function openNode(path: string, mode: OpenMode): FileNode {
    const existing = names.get(path)
    if (existing !== undefined) return existing
    if (mode !== 'create') throw new UnavailableError(`${path}: no such file`)
    if (!folders.has(folderOf(path))) throw new UnavailableError(`${path}: no such folder`)
    const created = createFileNode()
    change([folderOf(path)], (target) => target.set(path, created))
    return created
  }

  function rename(source: string, target: string): void {
    const moved = names.get(source)
    if (moved === undefined) throw new UnavailableError(`${source}: no such file`)
    if (!folders.has(folderOf(target))) throw new UnavailableError(`${target}: no such folder`)
    change([folderOf(source), folderOf(target)], (entries) => {
      if (entries.get(source) === moved) entries.delete(source)
      entries.set(target, moved)
    })
  }

  function remove(path: string): boolean {
    if (!names.has(path)) return false
    change([folderOf(path)], (entries) => entries.delete(path))
    return true
  }

  function makeDirectory(path: string): void {
    const parts = normal(path).split('/')
    for (let count = 1; count <= parts.length; count++) folders.add(parts.slice(0, count).join('/'))
  }

  function syncDirectory(path: string): void {
    const folder = normal(path)
    changes = changes.filter((entry) => {
      if (!entry.folders.includes(folder)) return true
      entry.apply(durableNames)
      return false
    })
  }

  function disk(owner: Incarnation): Disk {
    const draws = randomStream(owner.key, 'disk')

    /** Runs `work` after the disk's latency. For a dead process, the promise never settles. */
    function operation<Value>(baseUs: number, kind: string, work: () => Value): Promise<Value> {
      if (!owner.alive) return never()
      return new Promise((resolve, reject) => {
        const delayUs = conditions.diskUs(machine, baseUs, draws)
        const begin = (): void => void scheduler.after(owner, delayUs, kind, finish)
        function finish(): void {
          if (conditions.waitsForDisk(machine, begin)) return
          try {
            resolve(work())
          } catch (error) {
            reject(error)
          }
        }
        begin()
      })
    }

    function file(node: FileNode, path: string): DiskFile {
      let open = true
      const write = (position: number, bytes: Uint8Array): void => {
        // Overwriting existing bytes succeeds even on a full disk.
        if (position + bytes.length > use().sizeBytes()) requireSpace(draws, path)
        use().write(position, bytes)
      }
      const sync = (): void => {
        if (faults.syncFailureShare > 0 && draws.happens(faults.syncFailureShare)) {
          use().failSync(draws)
          throw new OutcomeUnknownError(`${path}: sync failed`)
        }
        if (!use().sync()) return
        core.progress.recordCommit()
        core.recorder?.mark('sync', owner.name, path)
      }
      const use = (): FileNode => {
        if (!open) throw new UnavailableError(`${path}: the file is closed`)
        return node
      }
      return {
        readAt: (position, length) =>
          operation(times.quick, 'disk read', () => use().read(position, length)),
        writeAt(position, bytes) {
          const copy = bytes.slice()
          return operation(times.quick, 'disk write', () => write(position, copy))
        },
        sync: () => operation(times.sync, 'disk sync', sync),
        truncate: (sizeBytes) =>
          operation(times.quick, 'disk write', () => use().truncate(sizeBytes)),
        sizeBytes: () => operation(times.quick, 'disk read', () => use().sizeBytes()),
        close: () =>
          operation(times.quick, 'disk close', () => {
            open = false
          }),
      }
    }

    return {
      open: (path, mode) =>
        operation(times.quick, 'disk open', () => {
          if (mode === 'create' && !names.has(normal(path))) requireSpace(draws, path)
          return file(openNode(normal(path), mode), normal(path))
        }),
      rename: (source, target) =>
        operation(times.quick, 'disk rename', () => rename(normal(source), normal(target))),
      remove: (path) => operation(times.quick, 'disk remove', () => remove(normal(path))),
      list: (path) => operation(times.quick, 'disk list', () => list(normal(path))),
      stat: (path) => operation(times.quick, 'disk list', () => statusOf(names.get(normal(path)))),
      makeDirectory: (path) => operation(times.quick, 'disk mkdir', () => makeDirectory(path)),
      lock: (folder) => lock(owner, folder),
      syncDirectory: (path) =>
        operation(times.sync, 'disk sync', () => {
          if (faults.syncFailureShare > 0 && draws.happens(faults.syncFailureShare)) {
            throw new OutcomeUnknownError(`${path}: sync failed`)
          }
          syncDirectory(path)
        }),
    }
  }

  function requireSpace(draws: Draws, path: string): void {
    if (faults.fullShare === 0 || !draws.happens(faults.fullShare)) return
    throw new UnavailableError(`${path}: no space left on the disk`)
  }

  function rot(draws: Draws, mayRot: MayRot): string | undefined {
    const paths = [...durableNames.keys()].sort()
    for (let attempt = 0; attempt < 16 && paths.length > 0; attempt++) {
      const path = draws.pick(paths)
      const node = durableNames.get(path)
      const sectors = Math.ceil((node?.sizeBytes() ?? 0) / sectorBytes)
      const sector = draws.below(Math.max(1, sectors))
      if (sectors === 0 || !mayRot(path, sector)) continue
      if (node?.flip(sector, draws)) return `${path} sector ${sector}`
    }
    return undefined
  }

  function list(folder: string): readonly string[] {
    return [...names.keys(), ...folders]
      .filter((path) => path !== folder && path !== '' && folderOf(path) === folder)
      .map((path) => path.slice(path.lastIndexOf('/') + 1))
      .filter((name) => name !== '')
      .sort()
  }

  return {
    disk,
    rot,
    holds: (path, sizeBytes) => (durableNames.get(path)?.sizeBytes() ?? 0) >= sizeBytes,
    lose() {
      names = new Map()
      durableNames = new Map()
      changes = []
      folders.clear()
      for (const root of roots) folders.add(root)
    },
    crash(torn) {
      // The journal orders directory changes, so a prefix of them survives.
      const kept = keptCount(changes.length, crashDraws)
      for (const entry of changes.slice(0, kept)) entry.apply(durableNames)
      changes = []
      for (const node of new Set([...names.values(), ...durableNames.values()])) {
        node.crash(crashDraws, torn)
      }
      names = new Map(durableNames)
      durableNames = new Map(names)
    },
  }
}

/** A lock ends with its process. It takes no time and leaves no file. */
function folderLocks(
  makeDirectory: (path: string) => void,
): (owner: Incarnation, folder: string) => Promise<FolderLock> {
  const holders = new Map<string, { readonly owner: Incarnation }>()
  return async (owner, folder) => {
    if (!owner.alive) return never()
    const path = normal(folder)
    if (holders.get(path)?.owner.alive) throw folderInUseError(folder)
    makeDirectory(path)
    const holder = { owner }
    holders.set(path, holder)
    return {
      async release() {
        if (holders.get(path) === holder) holders.delete(path)
      },
    }
  }
}

/** A file gets its inode number when it is first asked for. */
function fileStatuses(): (node: FileNode | undefined) => FileStatus | undefined {
  const ids = new WeakMap<FileNode, string>()
  let count = 0
  return (node) => {
    if (node === undefined) return undefined
    const id = ids.get(node) ?? `1:${++count}`
    ids.set(node, id)
    return { id, sizeBytes: node.sizeBytes(), revision: `${node.sizeBytes()}@${node.changes()}` }
  }
}

function keptCount(count: number, draws: Draws): number {
  return count === 0 ? 0 : draws.below(count + 1)
}

function normal(path: string): string {
  const trimmed = path.replace(/\/{2,}/g, '/').replace(/^\.\//, '')
  return trimmed.length > 1 && trimmed.endsWith('/') ? trimmed.slice(0, -1) : trimmed
}

function folderOf(path: string): string {
  const slash = path.lastIndexOf('/')
  if (slash < 0) return '.'
  return slash === 0 ? '/' : path.slice(0, slash)
}
