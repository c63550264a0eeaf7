/**
 * The archive is the layout of one backup in an object store. It consists of generations: each is a base backup and the
 * log behind it, and needs no other. Objects never change, and a restore needs nothing besides them.
 *
 *     index/7.begun           claims the number
 *     7-base/1, 7-base/2 …    the base backup
 *     7-log/1, 7-log/2 …      the log, without a gap
 *     index/7.complete.<ms>   the manifest: from this moment on, it can be restored
 *     index/7.verified.<ms>   a drill has restored it to this moment
 */
import { CorruptDataError, UnavailableError } from '../../errors.ts'
import type { BaseBackup, LogPiece } from '../../ports/data/backup-engine.ts'
import type { ObjectStore } from '../../ports/data/object-store.ts'
import { decodeObject, encodeObject, isSame } from './object-format.ts'

export interface Generation {
  readonly number: number
  /** Absent until its base backup is complete. */
  readonly sinceMs?: number
  readonly verifiedMs?: number
}
export type Complete = Generation & { readonly sinceMs: number }
export const isComplete = (one: Generation): one is Complete => one.sinceMs !== undefined

export interface Manifest extends Pick<BaseBackup, 'facts'> {
  readonly engine: string
  readonly pieces: number
}
export type LogHead = Pick<LogPiece, 'position' | 'untilMs'>
export type LogEnd = LogHead & { readonly pieces: number }

export const baseName = (number: number, piece: number): string => `${number}-base/${piece}`
export const logName = (number: number, piece: number): string => `${number}-log/${piece}`
export const manifestName = (one: Complete): string => `index/${one.number}.complete.${one.sinceMs}`

export interface Archive {
  readonly location: string
  /** Safe to repeat. @throws {CorruptDataError} the name is taken by other content. */
  write(name: string, head: object, bytes?: Uint8Array): Promise<void>
  /** @throws {CorruptDataError} missing or damaged. */
  read<Head>(name: string): Promise<{ readonly head: Head; readonly bytes: Uint8Array }>
  /** The oldest first. */
  generations(): Promise<readonly Generation[]>
  /** @returns a number that no other generation has. */
  claim(attempt: string): Promise<number>
  markVerified(number: number, atMs: number): Promise<void>
  /** `undefined` if the last piece is damaged, or there is none. */
  logEnd(number: number): Promise<LogEnd | undefined>
  /** Can be repeated after a failure. */
  remove(generation: Generation, signal: AbortSignal): Promise<void>
}

const deletesAtOnce = 16

export function archiveIn(store: ObjectStore, prefix: string): Archive {
  const location = `${store.location}/${prefix}`
  const key = (name: string): string => `${prefix}/${name}`

  const write: Archive['write'] = async (name, head, bytes = new Uint8Array()) => {
    const object = await encodeObject(name, head, bytes)
    if (await store.create(key(name), object)) return
    const found = await store.get(key(name))
    if (found === undefined) throw new UnavailableError(`${location}/${name} was not stored`)
    if (!isSame(found, object)) {
      throw new CorruptDataError(`another process has written ${location}/${name}`)
    }
  }

  async function read<Head>(name: string): Promise<{ head: Head; bytes: Uint8Array }> {
    const stored = await store.get(key(name))
    const found = stored && (await decodeObject<Head>(name, stored))
    if (found) return found
    throw new CorruptDataError(`${location}/${name} is ${stored ? 'damaged' : 'missing'}`, {
      details: { object: key(name) },
    })
  }

  async function generations(): Promise<readonly Generation[]> {
    const found = new Map<number, { number: number; sinceMs?: number; verifiedMs?: number }>()
    for await (const name of store.list(key('index'))) {
      const [, digits, kind, ms] = /^(\d+)\.(?:begun|(complete|verified)\.(\d+))$/.exec(name) ?? []
      if (digits === undefined) continue
      const one = found.get(Number(digits)) ?? { number: Number(digits) }
      if (kind === 'complete') one.sinceMs = Number(ms)
      if (kind === 'verified') one.verifiedMs = Math.max(one.verifiedMs ?? 0, Number(ms))
      found.set(one.number, one)
    }
    return [...found.values()].sort((one, other) => one.number - other.number)
  }

  async function deleteAll(folder: string, beginning: string, signal: AbortSignal): Promise<void> {
    const keys: string[] = []
    const flush = () => Promise.all(keys.splice(0).map(store.delete))
    for await (const name of store.list(key(folder))) {
      signal.throwIfAborted()
      if (name.startsWith(beginning)) keys.push(key(`${folder}/${name}`))
      if (keys.length === deletesAtOnce) await flush()
    }
    await flush()
  }

  return {
    ...{ location, write, read, generations },
    async claim(attempt) {
      const number = ((await generations()).at(-1)?.number ?? 0) + 1
      await write(`index/${number}.begun`, { attempt })
      return number
    },
    markVerified: (number, atMs) => write(`index/${number}.verified.${atMs}`, {}),
    async logEnd(number) {
      let pieces = 0
      for await (const name of store.list(key(`${number}-log`))) {
        pieces = Math.max(pieces, Number(name) || 0)
      }
      return read<LogHead>(logName(number, pieces)).then(
        ({ head }) => ({ ...head, pieces }),
        (error) => (error instanceof CorruptDataError ? undefined : Promise.reject(error)),
      )
    },
    async remove(generation, signal) {
      // First, so that nothing offers a generation that is half gone.
      if (isComplete(generation)) await store.delete(key(manifestName(generation)))
      await deleteAll(`${generation.number}-base`, '', signal)
      await deleteAll(`${generation.number}-log`, '', signal)
      await deleteAll('index', `${generation.number}.`, signal)
    },
  }
}
