/** An operator does a step by hand, so the console must say which one and which way, and skip no other. */
import { expect, it } from 'vitest'
import { saga, tcc } from '../../../../../src/api/transactions.ts'
import { refuse } from '../../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../../src/core/ports/node.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { openSagaSource } from '../../../../../src/tools/console/work/sagas/source.ts'

const down = () => Promise.reject(new Error('down'))

async function park(node: HoldfastNode) {
  const step = { try() {}, confirm: down, cancel: down }
  const book = tcc(node, 'book', { version: 1 })
    .step('seat', step)
    .step('meal', step)
    .step('card', { ...step, try: () => refuse('declined') })
  await book.begin(1, { id: 'a' })
  await sleep(node.runtime.timers, 720_000)
  return { book, source: await openSagaSource(node) }
}

it(
  'shows the parked step and the decision',
  withNode(async ({ node }) => {
    const { book, source } = await park(node)
    const detail = await source.show('book', 'a')
    expect(detail).toMatchObject({
      summary: 'decision: rolled-back, at participant seat',
      parkedStep: 'seat',
    })
    expect(detail?.facts).toContainEqual({ label: 'Decision', text: 'rolled-back' })
    await book.force('a', 'by hand')
    await book.wait('a')
    expect(await book.find('a')).toMatchObject({ decision: 'rolled-back' })
  }),
)

it(
  'a repeated skip leaves the next step alone',
  withNode(async ({ node }) => {
    const { source } = await park(node)
    for (const applied of [1, 0]) {
      const target = { ids: ['a'], step: 'seat' }
      expect(await source.act('book', 'skip', target)).toMatchObject({ applied })
      await sleep(node.runtime.timers, 10_000)
    }
  }),
)

it(
  'names the parked item of a saga while a later one also fails',
  withNode(async ({ node }) => {
    await saga(node, 'ship', { version: 1 })
      .step('pay', { run() {}, pivot: true })
      .each('box', {
        items: () => [0, 1],
        concurrency: 2,
        run: (item) => (item === 0 ? refuse('too heavy') : down()),
      })
      .begin(1, { id: 'a' })
    await sleep(node.runtime.timers, 10_000)
    const source = await openSagaSource(node)
    expect(await source.show('ship', 'a')).toMatchObject({
      summary: 'decision: committed, at step box/0',
    })
  }),
)
