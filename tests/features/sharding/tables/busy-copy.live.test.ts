import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { expect, it, onTestFinished } from 'vitest'
import { byHash, shards } from '../../../../src/api/data.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../../src/index.ts'

it('SH-4: fails a broadcast on SQLite if a database is too busy to try it', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-busy-copy-'))
  const [a, b] = ['a', 'b'].map((name) => new DatabaseSync(join(folder, `${name}.db`)))
  const node = holdfast({ namespace: 'test', otherwise: sqlite(join(folder, 'node.db')) })
  onTestFinished(async () => {
    await node.stop()
    for (const connection of [a, b]) connection.close()
    rmSync(folder, { recursive: true, force: true })
  })
  for (const connection of [a, b])
    connection.exec(
      'CREATE TABLE plans (id INT PRIMARY KEY); CREATE TABLE seats (id INT PRIMARY KEY)',
    )
  const driver = sqlite(b)
  let isBusy = false
  function transaction(...values) {
    if (!isBusy) return driver.transaction(...values)
    isBusy = false
    return Promise.reject(new Error('database is locked'))
  }
  const { broadcast } = shards(node, 'shop', {
    databases: { a: sqlite(a), b: Object.create(driver, { transaction: { value: transaction } }) },
    placement: byHash({ buckets: 2 }),
    tables: { seats: 'id' },
    broadcast: ['plans'],
  })
  const sent = broadcast((tx) => {
    tx.exec('INSERT INTO plans VALUES (1)')
    isBusy = true
  })
  await expect(sent).rejects.toMatchObject({
    outcome: 'not-applied',
    message: expect.stringContaining('locked'),
  })
  expect(a.prepare('SELECT * FROM plans').all()).toEqual([])
})
