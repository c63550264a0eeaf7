/**
 * The inventory's SQLite file as the gateway's `database`, so that the catalogue can follow its table. `sqlite(path)` would not do,
 * because it applies Holdfast's migrations to a file, and this one has the shop's.
 */
import type { Driver } from 'holdfast/ports'
import { migrations } from '../shared/databases.ts'

export const stockFile = (dataFolder: string): Driver<'database'> => ({
  name: 'sqlite',
  offers: { database: true },
  async open({ runtime }) {
    const file = await runtime.sql.open({
      path: `${dataFolder}/inventory.db`,
      migrations: migrations.inventory,
    })
    return {
      database: {
        dialect: 'sqlite',
        async run({ text, values, allowsDirtyRead }) {
          let count = 0
          const sql = text.replaceAll('?', () => `?${++count}`)
          const parameters = values.map((value) =>
            typeof value === 'boolean' ? Number(value) : value,
          )
          const { results } = await file.run({
            mode: allowsDirtyRead ? 'read' : 'write',
            statements: [{ sql, parameters }],
          })
          return { rows: results[0]?.rows ?? [], changed: results[0]?.changes ?? 0 }
        },
        // Table changes poll.
        listen: () => () => {},
        notify() {},
      },
      close: () => file.close(),
    }
  },
})
