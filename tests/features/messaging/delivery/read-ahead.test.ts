/** What consumers hold of a backlog of large messages. `backlog.long.test.ts` checks the heap on every engine. */
import { describe, expect, it } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const passMs = (node: HoldfastNode, ms: number): Promise<void> => sleep(node.runtime.timers, ms)
const large = 'x'.repeat(200_000)
const backlog = (length: number) => Array.from({ length }, () => ({ payload: large }))

/** Counts the entries that the groups of this node read. */
async function countReads(node: HoldfastNode): Promise<{ entries: number }> {
  const store = await node.port('logs')
  const { join } = store
  const counts = { entries: 0 }
  store.join = (log, group, options, work) =>
    join(log, group, options, (partition) =>
      work({
        ...partition,
        async read(request) {
          const page = await partition.read(request)
          counts.entries += page.entries.length
          return page
        },
      }),
    )
  return counts
}

describe('a backlog of large messages', () => {
  it(
    'is read ahead within one budget for all partitions and groups, and leaves room for a fast group',
    withNode(async ({ node }) => {
      const read = await countReads(node)
      const documents = topic<string>(node, 'documents', { partitions: 200 })
      await documents.sendAll(backlog(250))
      for (const name of ['index', 'archive', 'mail'])
        documents.group(name).consume(() => passMs(node, 5_000))
      await node.start()
      await passMs(node, 1_000)
      expect(read.entries * large.length).toBeLessThan(64_000_000)
      const handled: number[] = []
      documents.group('fast').consume(({ length }) => void handled.push(length))
      await passMs(node, 3_000)
      expect(handled).toHaveLength(250)
    }),
  )

  it(
    'reaches the healthy partitions while the failing ones fill the budget',
    withNode(async ({ node }) => {
      const documents = topic<string>(node, 'documents', { partitions: 200 })
      const tried = new Set<string>()
      const keys = Array.from({ length: 200 }, (_, index) => `key ${index}`)
      await documents.sendAll(keys.map((key) => ({ payload: large, key })))
      const { partitions } = await (await node.port('logs')).declare('documents', {})
      documents.group('index', { followers: 'continue' }).consume(
        (_, { id }) => {
          tried.add(id)
          throw new Error('not yet')
        },
        { backoff: { baseMs: 60_000, capMs: 60_000 } },
      )
      await node.start()
      await passMs(node, 5_000)
      expect(tried.size).toBeGreaterThan(partitions / 2)
    }),
  )

  it.each(['prefetch', 'batches'])('is taken from a queue within that budget, with %s', (mode) =>
    withNode(async ({ node }) => {
      const documents = queue<string>(node, 'documents')
      await documents.sendAll(backlog(300))
      let isSlow = true
      const handle = () => passMs(node, isSlow ? 5_000 : 0)
      if (mode === 'prefetch') documents.consume(handle, { prefetch: 1_000 })
      else documents.consumeAll(handle, { batchMax: 1_000 })
      await node.start()
      await passMs(node, 3_000)
      expect((await documents.stats()).inFlight * large.length).toBeLessThan(40_000_000)
      isSlow = false
      await passMs(node, 5_000)
      expect(await documents.stats()).toMatchObject({ waiting: 0, inFlight: 0 })
    })(),
  )
})
