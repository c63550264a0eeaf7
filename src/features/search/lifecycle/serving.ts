/**
 * `find` on the generation that this process searches, which during a rebuild has other fields than the definition.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import { requireInteger, requireOptions } from '../../../core/options/arguments.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { type FindOptions, type Found, find } from '../find.ts'
import type { View } from './catalog.ts'
import { analysisOf } from './contents.ts'
import type { IndexContext } from './context.ts'
import { progressOf } from './filler.ts'
import type { Generation } from './generations.ts'
import type { OpenIndex } from './open-index.ts'

export interface Search {
  readonly text: string
  readonly match: 'all' | 'best'
  readonly options: FindOptions<unknown>
}

/** A small index is rebuilt within this time after the start, so a search waits that long for a new field. Later it fails at once. */
const smallRebuildMs = 5_000
const pollMs = 100

function findMissingField(
  { layout }: IndexContext,
  serving: Generation,
  { where, sort, facets, highlight }: FindOptions<unknown>,
): string | undefined {
  const used = [Object.keys(Object(where)), Object.keys(Object(sort)), facets, highlight].flat()
  return (used as readonly string[]).find((name) => {
    const kind = layout.fields.get(name)?.kind
    return kind !== undefined && kind !== serving.layout.fields.get(name)?.kind
  })
}

/** Whether the serving generation follows a table, and has not had all its rows yet. */
function isInFirstFill({ source }: IndexContext, view: View, serving: Generation): boolean {
  const followsTable = view.isReader ? serving === view.followed : source && serving === view.own
  if (!followsTable) return false
  const { step = 'copy', cursor } = progressOf(view, serving) ?? {}
  return step === 'copy' && (cursor === undefined || Object(cursor).isFirst === true)
}

/**
 * The first view may be seconds old, so this neither sleeps nor fails before it has read a fresh one. Nor does
 * `awaitFields`.
 */
async function awaitFirstFill(
  { context, catalog }: OpenIndex,
  signal: AbortSignal | undefined,
  deadlineMs: number,
): Promise<void> {
  const { clock, timers } = context.node.runtime
  for (let isFresh = false; ; isFresh = true) {
    const view = await catalog.usable()
    if (!isInFirstFill(context, view, view.serving)) return
    if (isFresh && clock.monotonicMs() >= deadlineMs) {
      throw new UnavailableError(
        `the search index "${context.name}" is still being filled from its table; wait for ready(), or set partial to search the rows that it has`,
      )
    }
    if (isFresh) await sleep(timers, pollMs, { signal })
    await catalog.read(pollMs)
  }
}

/** @returns the serving generation, if it has the fields that the search uses. */
async function awaitFields(
  { context, catalog, openedAtMs }: OpenIndex,
  options: FindOptions<unknown>,
  deadlineMs: number,
): Promise<Generation> {
  const { clock, timers } = context.node.runtime
  for (let isFresh = false; ; isFresh = true) {
    const { serving, isReader } = await catalog.usable()
    const missing = findMissingField(context, serving, options)
    if (missing === undefined) return serving
    if (isFresh && clock.monotonicMs() >= Math.min(deadlineMs, openedAtMs + smallRebuildMs)) {
      const reason = isReader
        ? `, because the processes with \`source\` serve generation ${serving.number}, which lacks it`
        : ` until generation ${context.generation} has been filled; wait for ready()`
      throw new UnavailableError(
        `the field "${missing}" of the search index "${context.name}" cannot be used${reason}`,
      )
    }
    if (isFresh) await sleep(timers, pollMs, { signal: options.signal })
    // Another process may have finished the rebuild.
    await catalog.read(pollMs)
  }
}

export async function findInServing(
  { node, name: index }: Pick<IndexContext, 'node' | 'name'>,
  open: () => Promise<OpenIndex>,
  { text, match, options }: Search,
): Promise<Found<unknown>> {
  const { runtime } = node
  requireOptions('options of find', options)
  const { timeoutMs = 10_000, signal } = options
  requireInteger('timeoutMs', timeoutMs, 1, 600_000)
  const beganMs = runtime.clock.monotonicMs()
  const limit = {
    subject: `a search of "${index}"`,
    signal,
    timeoutMs,
    outcome: 'not-applied',
  } as const
  const searched = await limitCall(runtime, limit, async () => {
    const opened = await open()
    const { context, catalog } = opened
    const waitEndMs = beganMs + timeoutMs / 2
    if (options.partial !== true) await awaitFirstFill(opened, signal, waitEndMs)
    const serving = await awaitFields(opened, options, waitEndMs)
    const { sets, bodyOf } = catalog.shardsOf(serving)
    const analysis = await analysisOf(serving.layout)
    const { values } = context
    return {
      index,
      match,
      generation: cursorLabel(serving),
      fields: serving.layout.fields,
      analysis,
      values,
      bodyOf,
      shards: async () => sets,
    }
  })
  const spentMs = Math.floor(runtime.clock.monotonicMs() - beganMs)
  return find(node, searched, text, { ...options, timeoutMs: Math.max(1, timeoutMs - spentMs) })
}

/** Part of the format of cursors. The first generation of an index in format 1 has no label. */
function cursorLabel({ number, attempt, layout }: Generation): string | undefined {
  return attempt === 0 && layout.format === 1 ? undefined : `${number}.${attempt}`
}
