/**
 * Small values beside an index, in an index of their own, because a node may have no other engine than `search`. That index is created
 * by the first write. It has a replica on each engine: a write needs all of them, and a read any one.
 *
 * There is no compare-and-set. The highest version of an id wins, so each value must be right whichever process wrote it last.
 */
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import { createIndexShards, type IndexShards } from '../index-shards.ts'
import type { IndexContext } from './context.ts'
import { applyInOrder, createClockOrder } from './versions.ts'

export interface Register {
  readonly id: string
  readonly version: number
  /** JSON, or `undefined` if it was deleted. */
  readonly value: unknown
}

export interface Registers {
  /** Yields those that are not deleted, in pages. */
  pages(): AsyncIterable<readonly Register[]>
  /** Returns the value, or `undefined` if there is none. */
  read(id: string): Promise<unknown>
  /** Returns those of the ids that have a value. */
  filter(ids: readonly string[]): Promise<readonly string[]>
  /** Counts those that are not deleted. */
  count(): Promise<number>
  /** Has no effect if the stored version is higher. */
  write(register: Register): Promise<void>
  /** Replaces the value, and changes the version. */
  replace(id: string, value: unknown): Promise<void>
}

export async function countDocuments({ sets }: IndexShards): Promise<number> {
  const counts = await Promise.all(
    sets.map((set) => set.read(async (shard) => shard.statistics?.(['any']))),
  )
  return counts.reduce((sum, count) => sum + (count?.documents ?? 0), 0)
}

/** Stored. */
const layout = 'format 1; registers'
const copiesMax = 5
const pageLength = 250
/** How long an engine that lacks the index waits for one that has it. The first may be replacing a lost disk. */
const slowEngineMs = 200

export function createRegisters(context: IndexContext, index: string): Registers {
  const { node, store } = context
  const { distributes } = store.capabilities
  const engineCount = distributes ? 1 : Math.min(store.capabilities.copiesMax, copiesMax)
  const copies = distributes ? context.layout.copies : engineCount
  const nextOrder = createClockOrder(node.runtime.clock)
  let opened: IndexShards | undefined

  const askEngines = (): Promise<string | undefined>[] =>
    Array.from({ length: engineCount }, async (_, copy) => store.layoutOf?.(index, copy))

  function open(): IndexShards {
    opened ??= createIndexShards(context, { index, layout, shards: 1, copies, confirmedBy: copies })
    return opened
  }

  async function exists(): Promise<boolean> {
    if (opened !== undefined) return true
    const answers = askEngines()
    if ((await Promise.any(answers).catch(() => answers[0])) !== undefined) return true
    if (engineCount === 1) return false
    return new Promise((resolve) => {
      const timer = scheduleTimeout(node.runtime.timers, slowEngineMs, () => resolve(false))
      void Promise.any(answers.map(async (answer) => (await answer) ?? Promise.reject()))
        .then(
          () => resolve(true),
          () => resolve(false),
        )
        .finally(() => timer.cancel())
    })
  }

  /** After a failure the index may have been dropped, and opening it would create it again. */
  async function use<Result>(work: (shards: IndexShards) => Promise<Result>): Promise<Result> {
    const shards = open()
    try {
      return await work(shards)
    } catch (error) {
      if (opened === shards) opened = undefined
      shards.close()
      throw error
    }
  }

  async function apply({ id, version, value }: Register): Promise<number | undefined> {
    // An index that was created on only some engines could not be read until all are back.
    if (opened === undefined) await Promise.all(askEngines())
    const body = JSON.stringify(value) ?? ''
    return (await use((shards) => shards.apply({ id, version, body, words: [], values: {} }))).newer
  }

  return {
    async *pages() {
      if (!(await exists())) return
      let page = await use((shards) => shards.scan(undefined, pageLength))
      for (;;) {
        const { documents, next } = page
        yield documents.flatMap(({ id, version, body }) =>
          body === '' ? [] : [{ id, version, value: JSON.parse(body) }],
        )
        if (next === undefined) return
        page = await use((shards) => shards.scan(next, pageLength))
      }
    },
    async read(id) {
      if (!(await exists())) return undefined
      const stored = (await use((shards) => shards.fetch([id]))).get(id)
      return stored && JSON.parse(stored.body)
    },
    async filter(ids) {
      if (ids.length === 0 || !(await exists())) return []
      return [...(await use((shards) => shards.fetch(ids))).keys()]
    },
    count: async () => ((await exists()) ? use(countDocuments) : 0),
    write: async (register) => void (await apply(register)),
    replace: (id, value) => applyInOrder(nextOrder(), (version) => apply({ id, version, value })),
  }
}
