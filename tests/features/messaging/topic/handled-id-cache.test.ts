import { describe, expect, test } from 'vitest'
import type { LogStore } from '../../../../src/core/ports/log-store.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

/** A consumer whose test hands it the one partition, at a position of its choice. */
async function steeredConsumer(node: HoldfastNode) {
  const store = await node.port('logs')
  const { at } = store
  const seen = { got: [] as string[], readBacks: 0 }
  let work: Parameters<LogStore['join']>[3] | undefined
  store.join = (_log, _group, _options, given) => {
    work = given
    return { joined: Promise.resolve(), async leave() {} }
  }
  store.at = (...values) => {
    seen.readBacks += 1
    return at(...values)
  }
  const orders = topic<string>(node, 'orders', { partitions: 1 })
  orders.group('billing').consume((id) => void seen.got.push(id), { concurrency: 1 })
  await node.start()
  let after = 'oldest'

  async function send(ids: readonly string[]) {
    for (const id of ids) await orders.send(id, { id })
    const page = await store.read('orders', 0, after, { limit: 100 })
    after = page.next
    return page
  }
  /** Assigns the partition, sends these, and revokes it. */
  async function own(...ids: string[]): Promise<void> {
    const pages = [await send(ids)]
    const revoked = new AbortController()
    async function read() {
      if (pages.length === 0) revoked.abort()
      return pages.pop() ?? { entries: [], next: after, missed: false }
    }
    const signals = { revoked: revoked.signal, lost: new AbortController().signal }
    await work?.({ number: 0, ...signals, read, commit: async () => true })
  }
  return { seen, own, handleElsewhere: send }
}

describe('a partition that comes back to its consumer', () => {
  test(
    'is read back only if another has handled messages, or after a long time',
    withNode(async ({ node }) => {
      const { seen, own, handleElsewhere } = await steeredConsumer(node)
      await own('a', 'b')
      await own()
      await own('a', 'c')
      expect(seen).toEqual({ got: ['a', 'b', 'c'], readBacks: 1 })
      await handleElsewhere(['d'])
      await own('e')
      expect(seen.readBacks).toBe(2)
      await sleep(node.runtime.timers, 91_000)
      await own('f')
      expect(seen.readBacks).toBe(3)
      await handleElsewhere(['g'])
      await own('g', 'h')
      expect(seen.got).toEqual(['a', 'b', 'c', 'e', 'f', 'h'])
    }),
  )
})
