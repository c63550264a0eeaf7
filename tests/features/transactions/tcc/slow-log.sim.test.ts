/** A heartbeat is skipped during a write, so a later write must renew the lease. */
import { expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { tcc } from '../../../../src/api/transactions.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { logWith } from '../../../scenarios/commit/transfers.sim.ts'

it(
  'keeps its lease although every heartbeat falls into a write',
  withNode(async ({ node: { runtime }, another }) => {
    const node = another({ records: logWith(sqlite('/test.db'), () => sleep(runtime.timers, 35)) })
    const book = tcc(node, 'book', { version: 1, ttlMs: 1_000 }).each('seat', {
      items: () => Array.from({ length: 30 }, (_, seat) => seat),
      try: (seat) => seat,
      confirm() {},
      cancel() {},
    })
    expect(await book.run(1)).toMatchObject({ status: 'committed' })
    await node.stop()
  }),
)
