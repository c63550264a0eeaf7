/** An index whose engine goes back in time, while the table and its cursor do not. */
import { expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { documentsOf, first, inShop } from './fixture.ts'

it.each(['idle', 'changing'])('a restored engine is filled again while its table is %s', (state) =>
  inShop(async ({ db, insert, follow, table, pass, named }) => {
    async function serve(path: string, change: string): Promise<void> {
      const { index, node } = await follow(first, { search: sqlite(path) })
      await pass(5_000)
      db.exec(change)
      await index.ready()
      await node.stop()
    }
    insert(10)
    await serve('/backup.db', 'UPDATE products SET price = 0 WHERE id = 1')
    await serve('/backup.db', 'UPDATE products SET price = 0 WHERE id = 2')
    expect(named('searchChangesLost')).toEqual([])
    await serve('/lost.db', "DELETE FROM products WHERE id = 3; UPDATE products SET name = 'kelp'")

    if (state === 'changing') db.exec('UPDATE products SET price = 0 WHERE id = 4')
    const { index } = await follow(first, { search: sqlite('/backup.db') })
    await pass(5_000)
    await index.ready()
    expect(await documentsOf(index)).toEqual(table(first))
    expect(named('searchChangesLost')).toHaveLength(1)
  })(),
)
