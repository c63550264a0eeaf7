/** A burst of calls must fit the limit on the statements of one SQLite batch. */
import { queue, topic } from 'holdfast/messaging'
import { expect, it } from 'vitest'
import { withNode } from '../../../../src/testing/with-node.ts'

const numbers = Array.from({ length: 1_050 }, (_, number) => number)

for (const kind of [queue, topic]) {
  it(
    `a ${kind.name} takes a burst with ids and one key, in order`,
    withNode(async ({ node }) => {
      const orders = kind(node, 'orders')
      const handled = []
      const all = Promise.withResolvers()
      const source = kind === topic ? orders.group('billing', { start: 'oldest' }) : orders
      source.consume((number) => {
        if (handled.push(number) === numbers.length) all.resolve()
      })
      await node.start()
      await Promise.all(numbers.map((one) => orders.send(one, { id: `m${one}`, key: 'ann' })))
      await all.promise
      expect(handled).toEqual(numbers)
    }),
  )
}
