/**
 * Loads rows through the user's function, and writes them to one generation.
 *
 * The version comes from a counter in the table's database, and is taken before the load. A load that has missed a commit therefore
 * loses to the one that this commit causes, however late it arrives and whichever process has made it.
 */
import { errorFields } from '../../../../errors/describe-error.ts'
import { DeadlineExceededError, InvalidArgumentError, outcomeOf } from '../../../../errors.ts'
import { shownValue } from '../../../../ports/arguments.ts'
import { withoutContext } from '../../../../runtime/lifecycle/continuation.ts'
import { onAbort } from '../../../../runtime/lifecycle/shared-signal.ts'
import { untilAborted } from '../../../../runtime/lifecycle/until-aborted.ts'
import { scheduleTimeout } from '../../../../runtime/sleep.ts'
import { toDocumentId } from '../../documents.ts'
import type { Catalog } from '../catalog.ts'
import { encodeDocument, lenientContent, strictContent, tombstone } from '../contents.ts'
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
  indexedCount: number
  /** Rows that are invalid. Their documents were removed. */
  rejectedCount: number
  /** The ids whose load has failed. Their documents are unchanged. */
  readonly failed: string[]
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

async function callLoad(
  { node, name, source, calls, stopping, signal }: TableContext,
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
  const documents = new Map<string, unknown>()
  for (const [id, document] of loaded) {
    // Otherwise every row would look deleted.
    if (!['string', 'number', 'bigint'].includes(typeof id))
      throw new InvalidArgumentError(
        `${subject} returned the id ${shownValue(id)}; expected text or an integer`,
      )
    documents.set(String(id), document)
  }
  return documents
}

/** Rejects only if the index or the counter has failed. */
export async function loadRows(context: TableContext, request: LoadRequest): Promise<LoadResult> {
  const { node, name: index, catalog } = context
  const { generation, timeoutMs } = request
  const shards = catalog.shardsOf(generation)
  const result: LoadResult = { indexedCount: 0, rejectedCount: 0, failed: [] }

  function reject(id: string, error: unknown): void {
    node.observer.count('searchRows', { index, result: 'rejected' })
    if (++result.rejectedCount > eventsMax) return
    node.observer.event('searchRowRejected', { index, id: id.slice(0, 200), ...errorFields(error) })
  }

  function isValidId(id: string): boolean {
    try {
      return toDocumentId(index, id) === id
    } catch (error) {
      reject(id, error)
      return false
    }
  }

  async function contentOf(id: string, row: unknown) {
    const encoded = await encodeDocument(context, id, row)
    return generation.number === context.generation
      ? strictContent(generation.layout, encoded)
      : lenientContent(context, generation, id, encoded)
  }

  /** @returns the stored version, if it is higher. */
  async function write(id: string, row: unknown, version: number): Promise<number | undefined> {
    const content =
      row === undefined || row === null
        ? undefined
        : await contentOf(id, row).catch((error: unknown) => reject(id, error))
    if (content) {
      try {
        const { newer } = await shards.apply({ id, version, ...content })
        result.indexedCount += 1
        return newer
      } catch (error) {
        if (outcomeOf(error) !== 'invalid') throw error
        reject(id, error)
      }
    }
    return (await shards.apply({ id, version, ...tombstone })).newer
  }

  /** @returns whether the load has succeeded. */
  async function attempt(
    ids: readonly string[],
    version: number,
    isLast = false,
  ): Promise<boolean> {
    const rows = await callLoad(
      context,
      ids,
      ids.length > 1 ? timeoutMs.group : timeoutMs.single,
    ).catch((error: unknown) => {
      // A shutdown is no fault of these rows.
      if (context.stopping.aborted) throw error
      result.error = error
    })
    if (!rows) return false
    const newer = await Promise.all(ids.map((id) => write(id, rows.get(id), version)))
    const outrun = ids.filter((_, at) => newer[at] !== undefined)
    if (outrun.length === 0 || isLast) return true
    // The higher version may be no later load, but from a clock, or from before a restore of the database.
    const highest = Math.max(...newer.map((stored) => stored ?? 0))
    return attempt(outrun, await nextVersion(context, highest + 1), true)
  }

  const valid = [...new Set(request.ids)].filter(isValidId)
  if (valid.length === 0) return result
  const version = request.version ?? (await nextVersion(context))
  await isolateFailures(valid, request.givesUp, (ids) => attempt(ids, version), result.failed)
  node.observer.count('searchRows', { index, result: 'indexed' }, result.indexedCount)
  if (result.failed.length === 0) return result
  node.observer.count('searchRows', { index, result: 'failed' }, result.failed.length)
  const fields = { index, id: result.failed[0], rows: result.failed.length }
  node.observer.event('searchLoadFailed', { ...fields, ...errorFields(result.error) })
  return result
}

async function isolateFailures(
  ids: readonly string[],
  givesUp: boolean,
  attempt: (ids: readonly string[]) => Promise<boolean>,
  failed: string[],
): Promise<void> {
  let hasGivenUp = false
  for (const page of chunksOf(ids, loadLengthMax)) {
    if (!hasGivenUp && page.length > groupLength && (await attempt(page))) continue
    for (const group of chunksOf(page, groupLength)) {
      if (!hasGivenUp && (await attempt(group))) continue
      const isTried: boolean = !hasGivenUp && group.length > 1
      const successes: boolean[] = isTried
        ? await Promise.all(group.map((id) => attempt([id])))
        : []
      failed.push(...group.filter((_, at) => !successes[at]))
      hasGivenUp ||= givesUp && !successes.includes(true)
    }
  }
}
