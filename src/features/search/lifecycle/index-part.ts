/**
 * A search index as a part of its node: the checks of each call, the start and the shutdown.
 */

import { ClosedError, outcomeOf } from '../../../core/errors/errors.ts'
import { requireInteger, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { StoredValue } from '../../../core/values/versioned.ts'
import { toDocumentId } from '../documents.ts'
import {
  type DocumentId,
  generationMax,
  type SearchDropOptions,
  type SearchIndex,
  type SearchReadyOptions,
  type SearchWriteOptions,
} from '../types.ts'
import { requireGenerations } from './catalog.ts'
import { checkDocument } from './contents.ts'
import type { DefinedIndex } from './context.ts'
import { type OpenIndex, openIndex } from './open-index.ts'
import { dropGeneration, dropIndex } from './retirement.ts'
import { findInServing } from './serving.ts'
import { readStatus, waitUntilReady } from './status.ts'
import { toRowVersion } from './versions.ts'
import { createWriteQueue } from './writer.ts'

const writeNames = optionNames<SearchWriteOptions>({ version: true })
const readyNames = optionNames<SearchReadyOptions>({ timeoutMs: true, signal: true })
const dropNames = optionNames<SearchDropOptions>({ generation: true })
const ignore = (): void => {}

export function createIndexPart(
  node: HoldfastNode,
  defined: DefinedIndex,
  match: 'all' | 'best',
): SearchIndex<unknown> & Part {
  const { name } = defined
  const { runtime } = node
  const subject = `the search index "${name}"`
  const calls = trackCalls(node, subject)
  const lifecycle = createLifecycle(subject, {
    drain: (drainMs) =>
      Promise.all([
        calls.drain(drainMs),
        opened.current && settledWithin(runtime.timers, drainMs, opened.current.idle()),
      ]),
  })
  const windingDown = new AbortController()
  const stopping = anySignal([lifecycle.stopping, windingDown.signal])
  const owner = { node, calls, stopping, signal: lifecycle.signal }
  const enqueue = createWriteQueue(name)
  /** The last `drop()` of the whole index. A later call opens the index again, but only after that has ended. */
  let dropping: Promise<unknown> | undefined
  const opened = openOnce(() =>
    withoutContext(runtime.timers, async () => {
      await dropping
      const index = await openIndex(owner, defined)
      index.run()
      return index
    }),
  )

  async function call<Result>(work: () => Promise<Result>): Promise<Result> {
    lifecycle.stopping.throwIfAborted()
    return calls.run(work)
  }

  function write(
    input: DocumentId,
    options: SearchWriteOptions | undefined,
    copy?: () => Promise<StoredValue>,
  ): Promise<void> {
    return call(() => {
      const id = toDocumentId(name, input)
      // `ids.map(index.delete)` passes a position.
      const version = typeof options === 'object' ? options?.version : undefined
      if (typeof options === 'object' && options !== null)
        checkOptionNames(node, `a write to ${subject}`, options, writeNames)
      const rowVersion =
        version === undefined ? undefined : toRowVersion(`version of "${id}"`, version)
      const copying = copy?.()
      copying?.catch(ignore) // It is awaited in its turn.
      return enqueue(id, async () => {
        const encoded = copying && (await checkDocument(defined, id, await copying))
        await (opened.current ?? (await opened())).write({ id, encoded, rowVersion })
      })
    })
  }

  async function dropAll(running: Promise<OpenIndex | undefined>): Promise<void> {
    await (await running)?.close()
    // The stored index may not fit the definition, so this handle only reads.
    const { context, catalog, close } = await openIndex(owner, defined)
    try {
      requireGenerations(context)
      await dropIndex(context, await catalog.read(0))
    } finally {
      await close()
    }
  }

  return {
    set: (id, document, options) => write(id, options, () => defined.values.store(document)),
    delete: (id, options) => write(id, options),
    find: (text, options = {}) =>
      call(() => findInServing({ node, name }, opened, { text, match, options })),
    status: () =>
      call(async () => {
        const { context, catalog } = await opened()
        return readStatus(context, catalog)
      }),
    async ready(options = {}) {
      requireOptions('options of ready', options)
      checkOptionNames(node, `ready() of ${subject}`, options, readyNames)
      const { timeoutMs, signal } = options
      if (timeoutMs !== undefined) requireInteger('timeoutMs', timeoutMs, 1, 86_400_000)
      stopping.throwIfAborted()
      const left = new AbortController()
      const limit = {
        subject: `ready() of ${subject}`,
        timeoutMs,
        signal,
        outcome: 'not-applied',
      } as const
      await limitCall(runtime, limit, async () => {
        const { context, catalog } = await opened()
        await waitUntilReady(context, catalog, left.signal)
      }).finally(() => left.abort())
    },
    drop: (options = {}) =>
      call(async () => {
        requireOptions('options of drop', options)
        // A misspelled or missing generation must not drop everything.
        checkOptionNames(node, `drop() of ${subject}`, options, dropNames)
        if (Object.keys(options).length > 0) {
          const generation = options.generation as number
          requireInteger('generation to drop', generation, 1, generationMax)
          const { context, catalog } = await opened()
          return dropGeneration(context, catalog, generation)
        }
        const dropped = dropAll(opened.settled())
        opened.forget()
        dropping = Promise.allSettled([dropping, dropped])
        return dropped
      }),
    /** An engine that is down does not keep the node from starting; a wrong definition does. */
    async start() {
      const { catalog } = await opened()
      const ignoreOutage = (error: unknown): undefined => {
        if (outcomeOf(error) === 'invalid') throw error
      }
      const view = await catalog.usable().catch(ignoreOutage)
      if (view === undefined) return
      if (view.own === undefined && !view.isReader) await catalog.announce(view).catch(ignoreOutage)
      await Promise.all(
        catalog.shardsOf(view.serving).sets.map((set) => set.open().catch(ignoreOutage)),
      )
    },
    windDown: () => windingDown.abort(new ClosedError(`${subject} was stopped`)),
    ...lifecycle.running,
  }
}
