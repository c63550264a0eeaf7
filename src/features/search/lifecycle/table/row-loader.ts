/**
 * Loads rows through the user's function, and writes them to one generation.
 *
 * The version comes from a counter in the table's database, and is taken before the load. A load that has missed a commit therefore
 * loses to the one that this commit causes, however late it arrives and whichever process has made it.
 */
import { errorFields } from '../../../../core/errors/describe-error.ts'
import {
  DeadlineExceededError,
  InvalidArgumentError,
  outcomeOf,
} from '../../../../core/errors/errors.ts'
import { shownValue } from '../../../../core/options/arguments.ts'
import type { StoredDocument } from '../../../../core/ports/search/search-store.ts'
import { withoutContext } from '../../../../core/runtime/lifecycle/continuation.ts'
import { onAbort } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { untilAborted } from '../../../../core/runtime/lifecycle/until-aborted.ts'
import { scheduleTimeout } from '../../../../core/runtime/sleep.ts'
import { encodeJson } from '../../../../core/values/json/encode.ts'
import { restore } from '../../../../core/values/json/restore.ts'
import { toDocumentId } from '../../documents.ts'
import type { IndexLayout } from '../../layout.ts'
import type { Catalog } from '../catalog.ts'
import {
  type EncodedDocument,
  encodeDocument,
  lenientContent,
  strictContent,
  tombstone,
} from '../contents.ts'
import type { IndexContext } from '../context.ts'
import type { Generation } from '../generations.ts'
import { clockVersion } from '../versions.ts'
import type { TableSource } from './source-option.ts'

export interface TableContext extends IndexContext {
  readonly source: TableSource
  readonly catalog: Catalog
}

export interface LoadRequest {
  readonly generation: Generation
  readonly ids: readonly string[]
  /** For a call of the user's function with several ids, which is then split, and with one. */
  readonly timeoutMs: { readonly group: number; readonly single: number }
  /** Whether to stop trying once a whole group has failed, which is likely an outage. */
  readonly givesUp: boolean
  /** Default: a new one. */
  readonly version?: number
}

export interface LoadResult {
  /** The ids whose documents were replaced or removed. */
  readonly written: Set<string>
  /** The ids whose rows are invalid. Their documents are unchanged, so that a faulty `load` cannot empty the index. */
  readonly rejected: string[]
  /** The ids whose load has failed. Their documents are unchanged. */
  failed: string[]
  /** Counts the rows whose key is no valid id. */
  misnamedCount: number
  error?: unknown
}

/** The most ids in one call of the user's function. */
export const loadLengthMax = 500
/** A call that fails is repeated in groups, and a group that fails for each of its ids at once. */
const groupLength = 25
/** For one request. The counter has all. */
const eventsMax = 20

export async function nextVersion({ node, source }: TableContext, min = 0): Promise<number> {
  const reader = await source.changes.reader()
  return reader.nextVersion(Math.max(min, clockVersion(node.runtime.clock)))
}

const chunksOf = (ids: readonly string[], length: number): (readonly string[])[] =>
  Array.from({ length: Math.ceil(ids.length / length) }, (_, at) =>
    ids.slice(at * length, (at + 1) * length),
  )

/** Rejects only if the index or the counter has failed. */
export async function loadRows(context: TableContext, request: LoadRequest): Promise<LoadResult> {
  const { node, name: index, catalog } = context
  const { generation, timeoutMs } = request
  const shards = catalog.shardsOf(generation)
  const result: LoadResult = { written: new Set(), rejected: [], failed: [], misnamedCount: 0 }
  let indexedCount = 0
  let eventCount = 0

  function report(id: string, error: unknown): void {
    node.observer.count('searchRows', { index, result: 'rejected' })
    eventCount += 1
    if (eventCount > eventsMax) return
    node.observer.event('searchRowRejected', { index, id: id.slice(0, 200), ...errorFields(error) })
  }

  function reject(id: string, error: unknown): undefined {
    report(id, error)
    result.rejected.push(id)
  }

  function isValidId(id: string): boolean {
    try {
      return toDocumentId(index, id) === id
    } catch (error) {
      report(id, error)
      result.misnamedCount += 1
      return false
    }
  }

  async function contentOf(id: string, row: unknown, previous: StoredDocument | undefined) {
    const encoded = await encodeDocument(context, id, row)
    if (generation.number === context.generation) return strictContent(generation.layout, encoded)
    const completed = carryOverFields(context.layout, generation.layout, encoded, previous)
    return lenientContent(context, generation, id, completed)
  }

  /** Writes the document of a row, or a tombstone if the row is gone. @returns the stored version, if that is higher. */
  async function write(
    id: string,
    row: unknown,
    previous: StoredDocument | undefined,
    version: number,
  ): Promise<number | undefined> {
    const content =
      row === undefined || row === null
        ? tombstone
        : await contentOf(id, row, previous).catch((error: unknown) => reject(id, error))
    if (content === undefined) return undefined
    try {
      const { newer } = await shards.apply({ id, version, ...content })
      result.written.add(id)
      if (content !== tombstone) indexedCount += 1
      return newer
    } catch (error) {
      if (content === tombstone || outcomeOf(error) !== 'invalid') throw error
      return reject(id, error)
    }
  }

  /**
   * Loads and writes the rows. Those whose documents have a higher version are loaded once more, with a version above
   * it.
   * @returns `false` if the user's `load` has failed.
   */
  async function attempt(
    ids: readonly string[],
    version: number,
    isLast = false,
  ): Promise<boolean> {
    const loaded = await callLoad(
      context,
      ids,
      ids.length > 1 ? timeoutMs.group : timeoutMs.single,
    ).catch((error: unknown) => {
      // A shutdown is no fault of these rows.
      if (context.stopping.aborted) throw error
      result.error = error
    })
    if (!loaded) return false
    const previous = generation.number === context.generation ? undefined : await shards.fetch(ids)
    const newer = await Promise.all(
      ids.map((id) => write(id, loaded.get(id), previous?.get(id), version)),
    )
    const outrun = ids.filter((_, at) => newer[at] !== undefined)
    if (outrun.length === 0 || isLast) return true
    // The higher version may be no later load, but from a clock, or from before a restore of the database.
    const highest = Math.max(...newer.map((stored) => stored ?? 0))
    return attempt(outrun, await nextVersion(context, highest + 1), true)
  }

  const valid = [...new Set(request.ids)].filter(isValidId)
  if (valid.length === 0) return result
  const version = request.version ?? (await nextVersion(context))
  result.failed = await isolateFailures(valid, request.givesUp, (ids) => attempt(ids, version))
  node.observer.count('searchRows', { index, result: 'indexed' }, indexedCount)
  if (result.failed.length === 0) return result
  node.observer.count('searchRows', { index, result: 'failed' }, result.failed.length)
  const fields = { index, id: result.failed[0], rows: result.failed.length }
  node.observer.event('searchLoadFailed', { ...fields, ...errorFields(result.error) })
  return result
}

/**
 * Attempts the ids in pages, a failed page in groups, and a failed group id by id, so that one bad row fails alone.
 * @returns the ids that have failed, or were not tried after giving up.
 */
async function isolateFailures(
  ids: readonly string[],
  givesUp: boolean,
  attempt: (ids: readonly string[]) => Promise<boolean>,
): Promise<string[]> {
  const failed: string[] = []
  let hasGivenUp = false

  async function attemptGroup(group: readonly string[]): Promise<void> {
    if (await attempt(group)) return
    const successes = group.length > 1 ? await Promise.all(group.map((id) => attempt([id]))) : []
    failed.push(...group.filter((_, at) => !successes[at]))
    if (givesUp && !successes.includes(true)) hasGivenUp = true
  }

  for (const page of chunksOf(ids, loadLengthMax)) {
    const triesWhole = !hasGivenUp && page.length > groupLength
    const isDone = triesWhole && (await attempt(page))
    if (isDone) continue
    for (const group of chunksOf(page, groupLength)) {
      if (hasGivenUp) failed.push(...group)
      else await attemptGroup(group)
    }
  }
  return failed
}

/** Clients return a `char(n)` with its padding, which a key lacks. */
const withoutPadding = ({ changes }: TableSource, id: string): string =>
  id.replace(changes.hasListKey ? /(?<! ) +(?="[,\]])/g : /(?<! ) +$/, '')

/** One call of the user's `load`: its time limit, and the check of its result. */
async function callLoad(
  { node, name, source, calls, stopping, signal }: IndexContext & { readonly source: TableSource },
  ids: readonly string[],
  timeoutMs: number,
): Promise<ReadonlyMap<string, unknown>> {
  const { timers } = node.runtime
  const subject = `load() of the search index "${name}"`
  const ended = new AbortController()
  const unlisten = onAbort(signal, () => ended.abort(signal.reason))
  const timer = scheduleTimeout(timers, timeoutMs, () => {
    // A shutdown waits for as long as its `drainMs` says.
    if (stopping.aborted) return
    ended.abort(
      new DeadlineExceededError('not-applied', `${subject} did not end within ${timeoutMs} ms`),
    )
  })
  const load = async () => source.load([...ids], { signal: ended.signal })
  let loaded: unknown
  try {
    signal.throwIfAborted()
    loaded = await withoutContext(timers, () => calls.run(() => untilAborted(load(), ended.signal)))
  } catch (error) {
    throw ended.signal.reason ?? error
  } finally {
    unlisten()
    timer.cancel()
  }
  if (!(loaded instanceof Map)) {
    throw new InvalidArgumentError(
      `${subject} returned ${shownValue(loaded)}; expected a Map from id to document`,
    )
  }
  const asked = new Set(ids)
  const rows = new Map<string, unknown>()
  let unaskedCount = 0
  for (const [id, document] of loaded) {
    // Otherwise every row would look deleted.
    if (!['string', 'number', 'bigint'].includes(typeof id))
      throw new InvalidArgumentError(
        `${subject} returned the id ${shownValue(id)}; expected text or an integer`,
      )
    const text = asked.has(String(id)) ? String(id) : withoutPadding(source, String(id))
    // An exact id wins over a padded one that stands for the same key.
    if (!asked.has(text)) unaskedCount += 1
    else if (text === String(id) || !rows.has(text)) rows.set(text, document)
  }
  // The missing rows may be among the others, and must not count as deleted.
  if (unaskedCount > 0 && rows.size < asked.size) {
    throw new InvalidArgumentError(
      `${subject} returned ${unaskedCount} ids that were not asked for, and lacks some that were; expected a Map keyed by the ids that it is given`,
    )
  }
  return rows
}

/** A `load` returns the fields of its own generation. Where it stands in for another, that one keeps its values of the remaining fields. */
function carryOverFields(
  own: IndexLayout,
  other: IndexLayout,
  encoded: EncodedDocument,
  previous: StoredDocument | undefined,
): EncodedDocument {
  if (previous === undefined) return encoded
  const stored = JSON.parse(encoded.body)
  const old = JSON.parse(previous.body)
  const value = Object(restore(stored.value, stored.types))
  const oldValue = Object(restore(old.value, old.types))
  const isRemoved = (name: string): boolean =>
    other.fields.has(name) && !own.fields.has(name) && value[name] === undefined
  const entries = Object.entries(oldValue).filter(([name]) => isRemoved(name))
  if (entries.length === 0) return encoded
  const carried = Object.fromEntries(entries)
  const { text = '', types } = encodeJson('a document', { ...value, ...carried }) ?? {}
  const codec = stored.codec ?? old.codec
  return {
    body: JSON.stringify({ version: stored.version, value: JSON.parse(text), types, codec }),
    document: { ...Object(encoded.document), ...carried },
  }
}
