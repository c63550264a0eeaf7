/**
 * How far an index is: for `ready()`, `status()` and the console.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Catalog, View } from './catalog.ts'
import type { IndexContext } from './context.ts'
import { progressOf } from './filler.ts'
import { countDocuments } from './registers.ts'
import { followerName } from './table/followers.ts'
import { rejectedRowsOf } from './table/rejected-rows.ts'
import { feedOf, isFilled } from './table/resets.ts'
import { countFailedRows } from './table/retries.ts'

/** Also the snapshot section `searchIndexes/NAME`. */
export interface SearchIndexStatus {
  /** The generation of this process's definition. */
  readonly generation: number
  /** The generation that this process searches. */
  readonly serving: number
  /** The stored generations, by rising number. */
  readonly generations: readonly {
    readonly generation: number
    readonly state: 'filling' | 'ready' | 'retired'
  }[]
  /** Present during a rebuild, the first fill from `source`, or the fill after a reset. */
  readonly fill?: {
    /** How many documents or rows have been read. */
    readonly done: number
    /** The documents in the serving generation, as an estimate of the end. Absent if there are fewer than `done`. */
    readonly estimatedTotal?: number
    /** Present if the rebuild has ended, but too many rows could not be indexed for it to be searched. */
    readonly isRefused?: true
  }
  /** Present with `source`. */
  readonly source?: {
    /** The age of the oldest batch of changes that has not been applied. */
    readonly lagMs: number
    /** Further changes behind those batches, counted up to 10_000. */
    readonly waitingChanges: number
    /** The rows whose `load` has failed, and is being retried. Their documents may be outdated. */
    readonly failedRows: number
    /** The rows that do not fit `fields` or `schema`. Their documents are missing or outdated. */
    readonly rejectedRows: number
  }
}

const readyPollMs = { min: 20, max: 500 }

function isComplete({ source, generation }: IndexContext, view: View): boolean {
  const { own, serving, isReader } = view
  if (isReader)
    return serving?.phase === 'ready' && serving.number >= generation && isFilled(view, serving)
  if (own?.phase !== 'ready') return false
  return (
    source === undefined || (feedOf(view, own) === source.changes.feedId && isFilled(view, own))
  )
}

export async function readStatus(
  context: IndexContext,
  catalog: Catalog,
): Promise<SearchIndexStatus> {
  await catalog.read(0)
  const view = await catalog.usable()
  const { own, serving } = view

  async function readFill(): Promise<NonNullable<SearchIndexStatus['fill']>> {
    const filled = view.live.find(({ number }) => number === context.generation)
    const progress = filled && progressOf(view, filled)
    const done = filled?.phase === 'ready' && progress?.step === 'done' ? 0 : (progress?.count ?? 0)
    const estimatedTotal = await countDocuments(catalog.shardsOf(serving))
    return {
      done,
      ...(estimatedTotal > done && { estimatedTotal }),
      ...(progress?.step === 'refused' && { isRefused: true }),
    }
  }

  async function readSource(): Promise<Pick<SearchIndexStatus, 'source'>> {
    const reader = await context.source?.changes.reader()
    if (reader === undefined || own === undefined) return {}
    const position = await reader.positionOf(followerName(context.name, own))
    const waitingChanges = await reader.countWaiting()
    const failedRows = countFailedRows(view, own)
    const rejectedRows = await rejectedRowsOf(context, catalog, own).count()
    return { source: { lagMs: position?.lagMs ?? 0, waitingChanges, failedRows, rejectedRows } }
  }

  return {
    generation: context.generation,
    serving: serving.number,
    generations: view.generations.flatMap(({ number, phase }) =>
      phase === 'dropped' ? [] : [{ generation: number, state: phase }],
    ),
    ...(!isComplete(context, view) && { fill: await readFill() }),
    ...(await readSource()),
  }
}

/** Waits through outages, which the background work reports. */
export async function waitUntilReady(
  context: IndexContext,
  catalog: Catalog,
  signal: AbortSignal,
): Promise<void> {
  const { node, name, source, stopping } = context
  let hasCaughtUp: (() => Promise<boolean>) | undefined

  async function isReady(): Promise<boolean> {
    const { own } = await catalog.usable()
    if (source !== undefined) {
      if (own === undefined) return false
      hasCaughtUp ??= await (await source.changes.reader()).mark(followerName(name, own))
      if (!(await hasCaughtUp())) return false
    }
    // Read last, because one of those changes may have been a reset.
    return isComplete(context, await catalog.read(0))
  }

  for (
    let pauseMs = readyPollMs.min;
    ;
    pauseMs = Math.min(readyPollMs.max, Math.ceil(1.3 * pauseMs))
  ) {
    stopping.throwIfAborted()
    try {
      if (await isReady()) return
    } catch (error) {
      if (outcomeOf(error) === 'invalid') throw error
    }
    await sleep(node.runtime.timers, pauseMs, { signal })
  }
}
