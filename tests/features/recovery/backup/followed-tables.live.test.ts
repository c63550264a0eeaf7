/** A cache, a search index and a consumer group that are ahead of their restored table. */
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { afterRestore } from '../../../../src/api/data.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../../src/index.ts'
import { defineShop, patience, productsTable, run } from '../../../tools/move/shop.ts'

test('afterRestore takes the followers of a table back to its rows', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-restore-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  async function withNode(file: string, work) {
    const [database, otherwise] = [file, 'stores.db'].map((name) => sqlite(join(folder, name)))
    await using node = holdfast({ namespace: 'shop', database, otherwise, observe: [] })
    await work(node)
  }
  const serve = (file: string, statement: string, expected: string[], lastSeen: string) =>
    withNode(file, async (node) => {
      const { names, indexed, seen } = defineShop(node)
      await node.start()
      await run(node, statement)
      expect(await indexed()).toEqual(expected)
      await expect.poll(() => names.get('1'), patience).toBe(expected[0])
      await expect.poll(() => seen, patience).toContain(lastSeen)
    })

  await withNode('app.db', (node) => run(node, productsTable))
  await serve('app.db', "INSERT INTO products VALUES ('1', 'soap')", ['soap'], '1')
  copyFileSync(join(folder, 'app.db'), join(folder, 'restored.db'))
  const lost = "REPLACE INTO products VALUES ('1', 'salt'), ('2', 'tea')"
  await serve('app.db', lost, ['salt', 'tea'], '2')
  await withNode('restored.db', afterRestore)
  await serve('restored.db', 'SELECT 1', ['soap'], 'reset')
})
