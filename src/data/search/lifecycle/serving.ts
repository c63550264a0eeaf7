/**
 * `find` on the generation that this process searches, which during a rebuild has other fields than the definition.
 */
import { UnavailableError } from '../../../errors.ts'
import { requireInteger, requireOptions } from '../../../ports/arguments.ts'
import { limitCall } from '../../../runtime/lifecycle/calls/call-limit.ts'
import { type FindOptions, type Found, find } from '../find.ts'
import { analysisOf } from './contents.ts'
import type { IndexContext } from './context.ts'
import type { Generation } from './generations.ts'
import type { OpenIndex } from './open-index.ts'

export interface Search {
  readonly text: string
  readonly match: 'all' | 'best'
  readonly options: FindOptions<unknown>
}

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
    const { context, catalog } = await open()
    let { serving } = await catalog.usable()
    // Another process may just have finished the rebuild.
    if (findMissingField(context, serving, options))
      serving = (await catalog.read(0)).serving ?? serving
    const missing = findMissingField(context, serving, options)
    if (missing !== undefined) {
      throw new UnavailableError(
        `the field "${missing}" of the search index "${index}" cannot be used until generation ${context.generation} has been filled; wait for ready()`,
      )
    }
    const { sets } = catalog.shardsOf(serving)
    const analysis = await analysisOf(serving.layout)
    const { values } = context
    return {
      index,
      match,
      fields: serving.layout.fields,
      analysis,
      values,
      shards: async () => sets,
    }
  })
  const spentMs = Math.floor(runtime.clock.monotonicMs() - beganMs)
  return find(node, searched, text, { ...options, timeoutMs: Math.max(1, timeoutMs - spentMs) })
}
