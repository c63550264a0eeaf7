/**
 * The archive is the layout of one backup in an object store. It consists of generations: each is a base backup and the
 * log behind it, and needs no other. Objects never change, and a restore needs nothing besides them.
 *
 *     index/7.begun           claims the number
 *     7-base/1, 7-base/2 …    the base backup
 *     7-log/1, 7-log/2 …      the log, without a gap
 *     index/7.complete.<ms>   the manifest: from this moment on, it can be restored
 *     index/7.verified.<ms>   a drill has restored it to this moment
 *     index/7.damaged         an object was found missing or wrong, so a new generation must replace it
 *     completed/7             there was a manifest, so its loss is not mistaken for an upload that never ended
 *     source/1, source/2 …    the database that the archive belongs to; the last one counts
 */
import {
  ConfigurationError,
  CorruptDataError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type {
  BaseBackup,
  LogPiece,
  SourceIdentity,
} from '../../../core/ports/data/backup-engine.ts'
import type { ObjectStore } from '../../../core/ports/data/object-store.ts'
import { type ArchivedObject, bytesEqual, type ObjectFormat } from './object-format.ts'

export interface Generation {
  readonly number: number
  /** Absent until its base backup is complete. */
  readonly sinceMs?: number
  readonly verifiedMs?: number
  /** It was complete once, whether or not its manifest is there. */
  readonly wasCompleted?: boolean
  readonly isDamaged?: boolean
}
export type CompleteGeneration = Generation & { readonly sinceMs: number }
export const isComplete = (generation: Generation): generation is CompleteGeneration =>
  generation.sinceMs !== undefined
export const isManifestLost = (generation: Generation): boolean =>
  !isComplete(generation) &&
  (generation.wasCompleted === true || generation.verifiedMs !== undefined)

export interface Manifest extends Pick<BaseBackup, 'facts'> {
  readonly engine: string
  readonly pieces: number
  /** Both are absent in archives of release 0.2. */
  readonly source?: SourceIdentity
  readonly logEveryMs?: number
  /** Where the source was looked for. Absent in archives of 0.6 and earlier. */
  readonly addresses?: readonly string[] | undefined
}
export type LogHead = Pick<LogPiece, 'position' | 'untilMs'>
export type LogEnd = LogHead & { readonly pieces: number; readonly keyId: string }

export const baseName = (number: number, piece: number): string => `${number}-base/${piece}`
export const logName = (number: number, piece: number): string => `${number}-log/${piece}`
export const manifestName = (generation: CompleteGeneration): string =>
  `index/${generation.number}.complete.${generation.sinceMs}`

export interface Archive {
  readonly location: string
  /** Safe to repeat. @throws {CorruptDataError} the name is taken by other content. */
  write(name: string, head: object, bytes?: Uint8Array): Promise<void>
  /** @throws {CorruptDataError} missing or damaged. */
  read<Head>(name: string): Promise<ArchivedObject<Head>>
  /** Lists the generations, oldest first. */
  generations(): Promise<readonly Generation[]>
  /** @returns a number that no other generation has. */
  claim(attempt: string): Promise<number>
  markVerified(number: number, atMs: number): Promise<void>
  markCompleted(number: number): Promise<void>
  markDamaged(number: number): Promise<void>
  /**
   * Checks by listings, without downloading the pieces, that a generation is still whole.
   * @param logPieces how many pieces of the log to look for.
   * @throws {CorruptDataError} its manifest or a piece is gone, or it is marked as damaged.
   */
  requireIntact(generation: CompleteGeneration, logPieces: number): Promise<void>
  /** Lists the ids of the databases that have owned the archive, with the current one last. */
  owners(): Promise<readonly string[]>
  /** Does nothing if another process has added the owner of this number, which counts from 1. */
  addOwner(number: number, id: string): Promise<void>
  /** `undefined` if there is no piece, or the last one is damaged or its secret is missing. */
  readLogEnd(number: number): Promise<LogEnd | undefined>
  /** Can be repeated after a failure. */
  remove(generation: Generation, signal: AbortSignal): Promise<void>
}

const concurrentDeletesMax = 16
const indexPattern = /^(\d+)\.(?:begun|damaged|(complete|verified)\.(\d+))$/

/** A `catch` handler that returns `undefined` if an object is damaged or missing, or its secret is missing. */
export function ignoreUnreadable(error: unknown): undefined {
  if (error instanceof CorruptDataError || missingKeyOf(error) !== undefined) return undefined
  throw error
}

export const missingKeyOf = (error: unknown): string | undefined =>
  error instanceof ConfigurationError ? (error.details?.keyId as string | undefined) : undefined

export function openArchive(store: ObjectStore, prefix: string, format: ObjectFormat): Archive {
  const location = `${store.location}/${prefix}`
  const key = (name: string): string => `${prefix}/${name}`

  const write: Archive['write'] = async (name, head, bytes = new Uint8Array()) => {
    const object = await format.encode(name, head, bytes)
    if (await store.create(key(name), object)) return
    const existing = await store.get(key(name))
    if (existing === undefined) throw new UnavailableError(`${location}/${name} was not stored`)
    // Compare the plaintexts, because two encryptions of the same content differ.
    const other = await format.decode(name, existing).catch(ignoreUnreadable)
    if (
      other &&
      JSON.stringify(other.head) === JSON.stringify(head) &&
      bytesEqual(other.bytes, bytes)
    )
      return
    throw new CorruptDataError(`another process has written ${location}/${name}`)
  }

  async function read<Head>(name: string): Promise<ArchivedObject<Head>> {
    const stored = await store.get(key(name))
    const object = stored && (await format.decode<Head>(name, stored))
    if (object) return object
    throw new CorruptDataError(`${location}/${name} is ${stored ? 'damaged' : 'missing'}`, {
      details: { object: key(name) },
    })
  }

  async function listNumbers(folder: string): Promise<readonly number[]> {
    const numbers: number[] = []
    for await (const name of store.list(key(folder)))
      if (/^\d+$/.test(name)) numbers.push(Number(name))
    return numbers.sort((one, other) => one - other)
  }

  async function generations(): Promise<readonly Generation[]> {
    const byNumber = new Map<number, { -readonly [Field in keyof Generation]: Generation[Field] }>()
    // Listed first, because they are written after the manifests.
    for (const number of await listNumbers('completed'))
      byNumber.set(number, { number, wasCompleted: true })
    for await (const name of store.list(key('index'))) {
      const [, digits, kind, ms] = indexPattern.exec(name) ?? []
      if (digits === undefined) continue
      const one = byNumber.get(Number(digits)) ?? { number: Number(digits) }
      if (kind === 'complete') one.sinceMs = Number(ms)
      if (kind === 'verified') one.verifiedMs = Math.max(one.verifiedMs ?? 0, Number(ms))
      if (name.endsWith('.damaged')) one.isDamaged = true
      byNumber.set(one.number, one)
    }
    return [...byNumber.values()].sort((one, other) => one.number - other.number)
  }

  async function requirePieces(folder: string, count: number): Promise<void> {
    const listed = new Set(count > 0 ? await listNumbers(folder) : [])
    for (let piece = 1; piece <= count; piece += 1) {
      // A listing may miss an object that is written meanwhile.
      if (!listed.has(piece)) await read(`${folder}/${piece}`)
    }
  }

  async function deleteAll(folder: string, namePrefix: string, signal: AbortSignal): Promise<void> {
    const keys: string[] = []
    const flush = () => Promise.all(keys.splice(0).map(store.delete))
    for await (const name of store.list(key(folder))) {
      signal.throwIfAborted()
      if (name.startsWith(namePrefix)) keys.push(key(`${folder}/${name}`))
      if (keys.length === concurrentDeletesMax) await flush()
    }
    await flush()
  }

  return {
    location,
    write,
    read,
    generations,
    async claim(attempt) {
      for (let number = ((await generations()).at(-1)?.number ?? 0) + 1; ; number += 1) {
        await write(`index/${number}.begun`, { attempt })
        // An archive that was emptied under a running backup holds the log that was shipped afterwards.
        if ((await listNumbers(`${number}-log`)).length === 0) return number
      }
    },
    async requireIntact(generation, logPieces) {
      const { number } = generation
      const { head } = await read<Manifest>(manifestName(generation))
      await requirePieces(`${number}-base`, head.pieces)
      await requirePieces(`${number}-log`, logPieces)
      if ((await store.get(key(`index/${number}.damaged`))) === undefined) return
      throw new CorruptDataError(`generation ${number} of ${location} was found damaged`)
    },
    markDamaged: async (number) =>
      void (await store.create(key(`index/${number}.damaged`), Uint8Array.of(10))),
    markVerified: (number, atMs) => write(`index/${number}.verified.${atMs}`, {}),
    markCompleted: async (number) =>
      void (await store.create(key(`completed/${number}`), Uint8Array.of(10))),
    // Owners are stored as plain text, so that no secret must be kept for the whole lifetime of the archive.
    owners: async () =>
      Promise.all(
        (await listNumbers('source')).map(async (number) =>
          new TextDecoder().decode(await store.get(key(`source/${number}`))),
        ),
      ),
    addOwner: async (number, id) =>
      void (await store.create(key(`source/${number}`), new TextEncoder().encode(id))),
    async readLogEnd(number) {
      let pieces = 0
      for await (const name of store.list(key(`${number}-log`))) {
        pieces = Math.max(pieces, Number(name) || 0)
      }
      return read<LogHead>(logName(number, pieces)).then(
        ({ head, keyId }) => ({ ...head, pieces, keyId }),
        ignoreUnreadable,
      )
    },
    async remove(generation, signal) {
      await store.delete(key(`completed/${generation.number}`))
      // Delete the manifest early, so that a partly deleted generation is never offered for a restore.
      if (isComplete(generation)) await store.delete(key(manifestName(generation)))
      await deleteAll(`${generation.number}-base`, '', signal)
      await deleteAll(`${generation.number}-log`, '', signal)
      await deleteAll('index', `${generation.number}.`, signal)
    },
  }
}
