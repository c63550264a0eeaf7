import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { openSqliteStores } from '../../../src/drivers/sqlite/stores.ts'

const options = { namespace: 'test', path: '/shop.db', durability: 'full' } as const

it("G-10: another application's file is refused by name and stays as it was", () =>
  inVirtualTime(async (_, runtime) => {
    const tables = 'CREATE TABLE orders (id INTEGER)'
    const old = await runtime.sql.open({ path: options.path, migrations: [tables] })
    await old.close()
    await expect(openSqliteStores({ runtime, ...options })).rejects.toMatchObject({
      code: 'configuration',
      message: expect.stringContaining('"/shop.db" is another application'),
    })
    const again = await runtime.sql.open({ path: options.path, migrations: [tables] })
    const names = { sql: "SELECT name FROM sqlite_master WHERE name LIKE 'holdfast_%' ORDER BY 1" }
    const { results } = await again.run({ statements: [names], mode: 'read' })
    expect(results[0]?.rows.map(({ name }) => name)).toEqual([])
    await again.close()
  }))

it('what one opening stored the next one finds', () =>
  inVirtualTime(async (_, runtime) => {
    const first = await openSqliteStores({ runtime, ...options })
    await first.records.put({ space: 'a', key: 'k', value: '1', expected: 'absent' })
    await first.close()
    const second = await openSqliteStores({ runtime, ...options })
    expect(await second.records.get('a', 'k')).toMatchObject({ value: '1' })
    await second.close()
  }))
