/**
 * An index while it is open in this process: its catalog, its writer and its background work.
 */
import { ClosedError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RunningCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { requireEngines } from '../index-shards.ts'
import { type Catalog, createCatalog, requireGenerations, type View } from './catalog.ts'
import { type DefinedIndex, type IndexContext, startLoop } from './context.ts'
import { createCopyFill } from './copy-fill.ts'
import { startFiller } from './filler.ts'
import { trackFollowed } from './followed.ts'
import { createRetirement } from './retirement.ts'
import { readStatus } from './status.ts'
import { createFollowers } from './table/followers.ts'
import { createRetries } from './table/retries.ts'
import { createTableFill } from './table/table-fill.ts'
import { createWriter, type Write } from './writer.ts'

export interface IndexOwner {
  readonly node: HoldfastNode
  readonly calls: RunningCalls
  readonly stopping: AbortSignal
  readonly signal: AbortSignal
}

export interface OpenIndex {
  readonly context: IndexContext
  readonly catalog: Catalog
  /** In monotonic time. */
  readonly openedAtMs: number
  write(write: Write): Promise<void>
  /** Starts the background work. */
  run(): void
  /** Resolves when the background work has ended, after `stopping`. */
  idle(): Promise<unknown>
  /** Abandons the background work, and closes the shards. */
  close(): Promise<unknown>
}

/** How often the catalog is read while a process must react to it, and otherwise. */
const pollMs = { changing: 1_000, steady: 5_000 }

/** Reads and creates nothing. */
export async function openIndex(owner: IndexOwner, defined: DefinedIndex): Promise<OpenIndex> {
  const { node, calls } = owner
  const closed = new AbortController()
  const tasks = new Set<Promise<void>>()
  const context: IndexContext = {
    ...defined,
    node,
    calls,
    store: await node.port('search'),
    stopping: anySignal([owner.stopping, closed.signal]),
    signal: anySignal([owner.signal, closed.signal]),
    spawn(name, work) {
      const task = new Promise<void>((resolve) =>
        node.runtime.tasks.spawn(name, () => work().finally(resolve)),
      )
      tasks.add(task)
      void task.then(() => tasks.delete(task))
    },
  }
  requireEngines(context.store, defined.name, defined.layout.copies)
  if (defined.generation > 1 || defined.source !== undefined) requireGenerations(context)
  const catalog = createCatalog(context)
  const write = createWriter(context, catalog)
  let hasWritten = false

  async function idle(): Promise<void> {
    while (tasks.size > 0) await Promise.all(tasks)
  }

  return {
    context,
    catalog,
    openedAtMs: node.runtime.clock.monotonicMs(),
    write(given) {
      hasWritten = true
      return write(given)
    },
    run: () => startBackgroundWork(context, catalog, () => hasWritten),
    idle,
    close() {
      closed.abort(new ClosedError(`the search index "${defined.name}" was dropped`))
      return idle()
    },
  }
}

function startFill(context: IndexContext, catalog: Catalog): (view: View) => Promise<void> {
  const { source } = context
  if (source === undefined) {
    const wake = startFiller(context, catalog, createCopyFill(context, catalog))
    return async () => wake()
  }
  const table = { ...context, source, catalog }
  const retries = createRetries(table)
  const wake = startFiller(context, catalog, createTableFill(table, retries))
  const follow = createFollowers(table, retries, wake)
  return (view) => follow(view).then(wake)
}

function startBackgroundWork(
  context: IndexContext,
  catalog: Catalog,
  hasWritten: () => boolean,
): void {
  const { node, name, stopping } = context
  if (stopping.aborted) return
  const fill = startFill(context, catalog)
  const retire = createRetirement(context, catalog)
  const markFollowed = trackFollowed(context, catalog, hasWritten)

  async function tend(): Promise<number> {
    const { serving } = await catalog.read(pollMs.changing / 2)
    // Another process has dropped the index. Only a call creates it again, unless it follows a table.
    if (serving === undefined && context.source === undefined) return pollMs.changing
    let view = await catalog.usable()
    await markFollowed(view)
    if (view.isReader) return view.live.length > 1 ? pollMs.changing : pollMs.steady
    if (view.own === undefined) {
      await catalog.announce(view)
      await catalog.read(0)
      view = await catalog.usable()
    }
    await retire(view)
    await fill(view)
    const isSteady = view.generations.every((one) =>
      one === view.own ? one.phase === 'ready' : one.phase === 'dropped',
    )
    return isSteady ? pollMs.steady : pollMs.changing
  }

  // A silent engine must not delay the shutdown.
  startLoop(context, { task: 'the upkeep' }, () => untilAborted(tend(), stopping))
  const unpublish = node.observer.snapshot(`searchIndexes/${name}`, () =>
    readStatus(context, catalog),
  )
  stopping.addEventListener('abort', unpublish, { once: true })
}
