/** Processes of a shop on one table and one search file, in virtual time. */
import { DatabaseSync } from 'node:sqlite'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { searchIndex } from '../../../../src/features/search/search-index.ts'
import { tableChanges } from '../../../../src/features/table-changes/table-changes.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'
import { unreliableEngine } from '../../../scenarios/search/unreliable-engine.sim.ts'

export const first = { fields: { name: 'text', price: 'number' } }
export const second = { generation: 2, shards: 2, fields: { name: 'text', brand: 'keyword' } }

function shopOf(world, runtime) {
  const db = new DatabaseSync(':memory:')
  db.exec('CREATE TABLE products (id INTEGER PRIMARY KEY, name TEXT, brand TEXT, price)')
  const [nodes, events] = [[], []]
  const pass = (durationMs: number) => sleep(runtime.timers, durationMs)

  function define({ skewMs = 0, latencyMs = 0, ...engines } = {}) {
    let isDead = false
    const cut = (run) => (isDead ? Promise.reject(new UnavailableError('it is dead')) : run())
    const driver = sqlite(db)
    const database = {
      ...driver,
      async open(context) {
        const { database: store, ...stores } = await driver.open(context)
        return { ...stores, database: { ...store, run: (query) => cut(() => store.run(query)) } }
      },
    }
    const clock = { ...runtime.clock, wallMs: () => runtime.clock.wallMs() + skewMs }
    const node = world.node(runtime, {
      database,
      search: unreliableEngine('/search.db', (run) =>
        latencyMs > 0 ? pass(latencyMs).then(() => cut(run)) : cut(run),
      ),
      observe: [{ event: (event, fields) => void events.push({ event, ...fields }) }],
      ...(skewMs !== 0 && { runtime: { ...runtime, clock } }),
      ...engines,
    })
    nodes.push(node)
    function kill() {
      isDead = true
      return node.stop({ drainMs: 0 })
    }
    return { node, kill }
  }

  async function start(options, settings = {}) {
    const own = define(settings)
    const index = searchIndex(own.node, 'products', options)
    await own.node.start()
    return { ...own, index }
  }

  /** Loads only the columns that are fields, as the `load` of that deploy would. */
  async function follow(
    options,
    {
      afterRead = async (_ids) => {},
      key = 'id',
      entryOf = (id, row) => [id, row],
      ...settings
    } = {},
  ) {
    const own = define(settings)
    const changes = tableChanges(own.node, 'products', { table: 'products', key })
    const select = `SELECT ${key} AS id, ${Object.keys(options.fields)} FROM products WHERE ${key} IN (SELECT value FROM json_each(?))`
    async function load(ids) {
      const rows = db.prepare(select).all(JSON.stringify(ids))
      await afterRead(ids)
      return new Map(rows.map(({ id, ...row }) => entryOf(id, row)))
    }
    const index = searchIndex(own.node, 'products', { ...options, source: { changes, load } })
    await own.node.start()
    return { ...own, index, changes }
  }

  return {
    db,
    nodes,
    pass,
    define,
    start,
    follow,
    below: (end: number) => Math.floor(runtime.random.fraction('edits') * end),
    named: (name: string) => events.filter(({ event }) => event === name),
    insert: (count: number) =>
      db.exec(`WITH RECURSIVE n (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n WHERE id < ${count})
        INSERT INTO products SELECT id, 'soap', 'b' || (id % 3), id FROM n`),
    table: ({ fields }) =>
      Object.fromEntries(
        db
          .prepare(`SELECT id, ${Object.keys(fields)} FROM products`)
          .all()
          .map(({ id, ...row }) => [id, row]),
      ),
    /** What follows the user's name in the names of the stored indexes. */
    async stored() {
      const store = await define().node.port('search')
      const endings = ['', '@1.1', '@2.1', '@2.2', '@state']
      const layouts = await Promise.all(
        endings.map((ending) => store.layoutOf(`products${ending}`)),
      )
      return endings.filter((_, at) => layouts[at] !== undefined)
    },
  }
}

export const inShop = (body: (shop: ReturnType<typeof shopOf>) => Promise<void>) => () =>
  inVirtualTime(async (world, runtime) => {
    const shop = shopOf(world, runtime)
    await body(shop).finally(() => Promise.all(shop.nodes.map((node) => node.stop({ drainMs: 0 }))))
  })

export async function documentsOf(index, options = {}) {
  const { hits } = await index.find('', { limit: 1_000, ...options })
  return Object.fromEntries(hits.map(({ id, document }) => [id, document]))
}
