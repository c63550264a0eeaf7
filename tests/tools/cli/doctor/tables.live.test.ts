/** The checks of Holdfast's tables, on a SQLite file. Servers are in `tests/tools/migrations/read-models.long.test.ts`. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { migrate } from '../../../../src/api/migrations.ts'
import { holdfast } from '../../../../src/index.ts'
import { checkTablesInFile } from '../../../../src/tools/cli/doctor/tables.ts'

async function checkAfter(work) {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-doctor-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'shop.db')
  await migrate(sqlite(file), { tables: ['outbox', 'projection'] })
  const node = holdfast({ namespace: 'shop', otherwise: sqlite(file), observe: [] })
  await work(node).finally(() => node.stop())
  return (await checkTablesInFile(file)).map(({ verdict, found }) => `${verdict} ${found}`)
}

it.each([
  ['target-index', 'good pending: outbox/target-index (optional)'],
  ['sources-and-parking', 'doubtful pending: projection/sources-and-parking'],
])('lists the pending migration %s, and none of an unused feature', async (name, expected) => {
  const findings = await checkAfter(async (node) => {
    const text = 'DELETE FROM holdfast_migration WHERE name = ?'
    await (await node.port('database')).run({ text, values: [name] })
  })
  expect(findings).toEqual([expected])
})
