/**
 * Notices a search engine that was restored from a backup. The follower's cursor is in the table's database, and the engine gets
 * a copy of it before it moves. An engine whose copy is behind the cursor has lost changes.
 *
 * Release 0.6 keeps no copy, so changes that it applies between two holders of this release cause one needless fill.
 */
import { orderByKey } from '../../../../core/runtime/lifecycle/calls/key-order.ts'
import type { View } from '../catalog.ts'
import { type Generation, registerId } from '../generations.ts'
import type { TableContext } from './row-loader.ts'

/** Stored. */
interface Applied {
  readonly feed: string
  readonly batch: number
}

export interface RestoreCheck {
  /** Call it after the documents of a batch are written. */
  afterBatch(batch: number, isReset: boolean): Promise<void>
  /** Call it regularly, because the table may be idle. */
  poll(view: View): Promise<void>
}

export function createRestoreCheck(
  { node, name: index, source, catalog }: TableContext,
  own: Generation,
  follower: string,
  requestFill: () => Promise<void>,
): RestoreCheck {
  const feed = source.changes.feedId
  const id = registerId('applied', own)
  const store = (batch: number) => catalog.registers.replace(id, { feed, batch } satisfies Applied)
  const batchOf = (value: unknown): number | undefined =>
    (value as Applied | undefined)?.feed === feed ? (value as Applied).batch : undefined

  /** @returns whether the engine has a copy that reaches the cursor. */
  async function check(cursor: number): Promise<boolean> {
    const stored = batchOf(await catalog.registers.read(id))
    if (stored === undefined || stored >= cursor) return stored !== undefined
    await requestFill()
    node.observer.event('searchChangesLost', { index, generation: own.number })
    return false
  }

  async function afterBatch(batch: number, isReset: boolean): Promise<void> {
    if (!isReset) await check(batch - 1)
    await store(batch)
  }

  async function poll(view: View): Promise<void> {
    const position = await (await source.changes.reader()).positionOf(follower)
    if (position === undefined) return
    if ((batchOf(view.registers.get(id)?.value) ?? -1) >= position.batch) return
    if (!(await check(position.batch))) await store(position.batch)
  }

  // Otherwise a poll could store its cursor over that of a later batch.
  const inOrder = orderByKey()
  return {
    afterBatch: (batch, isReset) => inOrder(id, () => afterBatch(batch, isReset)),
    poll: (view) => inOrder(id, () => poll(view)),
  }
}
