/** The habits of ORMs that affect a `try`. */
import { expect, it, vi } from 'vitest'
import { tcc } from '../../../../src/api/transactions.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { ormTransactions } from '../../../../src/core/sql/join/orms/orm-transactions.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it(
  'a query builder, which runs each time it is awaited, runs once although its try times out',
  withNode(async ({ node }) => {
    const { timers } = node.runtime
    const then = vi.fn((resolve: () => void) => void timers.schedule(200, resolve))
    await tcc(node, 'book', { version: 1 })
      .step('seat', { try: () => ({ then }), confirm() {}, cancel() {}, timeoutMs: 100 })
      .run(1)
    await sleep(timers, 1_000)
    expect(then).toHaveBeenCalledOnce()
  }),
)

it("the deadline replaces Prisma's wait of two seconds for a connection", async () => {
  const $transaction = vi.fn()
  const methods = { $connect() {}, $queryRawUnsafe() {}, $executeRawUnsafe() {}, $transaction }
  const { signal } = new AbortController()
  await ormTransactions({ ...methods, _activeProvider: 'mysql' }).run(async () => {}, { signal })
  expect($transaction.mock.lastCall?.[1]).toMatchObject({ maxWait: 86_400_000 })
})
