import { describe, expect, it } from 'vitest'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const passMs = (node: HoldfastNode, ms: number): Promise<void> => sleep(node.runtime.timers, ms)

function subscribe(node: HoldfastNode): string[] {
  const got: string[] = []
  const group = topic<string>(node, 'prices').group('web', { start: 'newest', keepUnread: false })
  group.consume((price) => void got.push(price))
  return got
}

describe("a new group with start: 'newest'", () => {
  it(
    'gets what is sent right after a consume on a running node',
    withNode(async ({ node }) => {
      const prices = topic<string>(node, 'prices')
      await node.start()
      await prices.send('old')
      await passMs(node, 10)
      const got = subscribe(node)
      await prices.send('new')
      await passMs(node, 1_000)
      expect(got).toEqual(['new'])
    }),
  )

  it(
    'gets what is sent after a start during which its store was down',
    withNode(async ({ node, another }) => {
      const sender = another()
      const prices = topic<string>(sender, 'prices')
      await prices.send('old')
      await passMs(node, 10)
      const store = await node.port('logs')
      const { declare } = store
      store.declare = () => Promise.reject(new UnavailableError('the store is down'))
      const got = subscribe(node)
      await node.start()
      await prices.send('new')
      await passMs(node, 8_000)
      store.declare = declare
      await passMs(node, 60_000)
      expect(got).toEqual(['new'])
      await sender.stop()
    }),
  )
})
