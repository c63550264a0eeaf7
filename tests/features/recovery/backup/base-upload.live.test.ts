import { join } from 'node:path'
import { expect, it } from 'vitest'
import { freshFolder, sqliteLedger, totals, transfer } from './databases.ts'
import { defined, eventually, intercepted } from './fixture.ts'

it('PI-1: the log is shipped while the base backup uploads', async () => {
  const ledger = await sqliteLedger()
  let logPieces = 0
  const to = intercepted(async (write, key) => {
    if (key.includes('/1-log/')) logPieces += 1
    if (key.endsWith('/1-base/1')) {
      await ledger.run(transfer(1))
      await eventually('the log is shipped', () => logPieces >= 3)
    }
    return write()
  })
  const { node, nightly } = defined(ledger, { to })
  await node.start()
  const into = join(freshFolder(), 'restored.db')
  const { unloggedTables } = await nightly.restore({ into, at: await nightly.wait() })
  expect(unloggedTables).toEqual([])
  expect(await ledger.askRestored(into, totals)).toMatchObject({ count: 1, paid: 1 })
})
