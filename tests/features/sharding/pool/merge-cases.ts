/** Queries over several shard keys, through the pool and through `query()`. */
import { sql } from 'kysely'
import { expect, it, onTestFinished, vi } from 'vitest'
import { type PoolFixture, rowsOf } from './fixture.ts'

/** One statement a line. Each `?` is 2. */
const lines = (text: string) => text.trim().split(/\n\s*/)
const valuesOf = (text: string) => text.split('?').slice(1).fill(2)

const merged = lines(`
  SELECT * FROM orders ORDER BY cents DESC, id LIMIT 5 OFFSET 3
  SELECT * FROM users ORDER BY name, 1 LIMIT 1000000
  SELECT o.id, u.id, u.profile, cents + 1, 'a', null FROM orders o JOIN users u ON u.id = o.user_id ORDER BY o.id
  SELECT * FROM orders WHERE id = 21 LIMIT 1
  SELECT * FROM orders WHERE cents = 700
  SELECT 1 AS one FROM orders LIMIT 4 OFFSET 19
  SELECT COUNT(*), sum(cents), avg(cents), min(created_at), max(status) FROM orders WHERE cents > ?
  SELECT count(DISTINCT(o.id)) AS n, count(DISTINCT o.user_id) AS m FROM orders o LEFT JOIN order_items i ON i.order_id = o.id
  SELECT count(DISTINCT user_id) AS n, count(DISTINCT status) AS m FROM orders
  SELECT status, sum(cents) AS cents FROM orders GROUP BY status HAVING count(*) > ? AND status <> 'new' ORDER BY cents
  SELECT extract(month FROM created_at) AS m, round(stddev_pop(cents)) AS s FROM orders GROUP BY 1 ORDER BY 1
  SELECT DISTINCT status FROM orders ORDER BY status DESC
  SELECT o.user_id, count(*) AS n FROM users u LEFT JOIN orders o ON o.user_id = u.id AND cents > 900 GROUP BY o.user_id ORDER BY 1
  SELECT count(*) AS n FROM (SELECT id FROM orders WHERE 1 = 1 LIMIT 9223372036854775807 OFFSET 0) sub
  SELECT sum(cents) AS n FROM (SELECT cents FROM orders ORDER BY id LIMIT 7 OFFSET 2) sub
  SELECT * FROM (SELECT id, cents FROM orders ORDER BY cents DESC LIMIT 7) sub
  SELECT id FROM orders WHERE cents >= (SELECT cents FROM orders WHERE id = 32) ORDER BY cents LIMIT 4 OFFSET 1
  SELECT id, cents - (SELECT avg(cents) FROM orders) AS d FROM orders ORDER BY id
  SELECT o.id, coalesce(c.n, 0) AS n FROM orders o LEFT JOIN (SELECT order_id, count(*) AS n FROM order_items GROUP BY order_id) c ON o.id = c.order_id ORDER BY 1
  SELECT p.id, c.n FROM products p LEFT JOIN (SELECT product_id, count(*) AS n FROM order_items GROUP BY product_id) c ON p.id = c.product_id ORDER BY 1
  SELECT p.id, i.id AS item FROM products p LEFT JOIN order_items i ON i.product_id = p.id AND i.order_id = 21 ORDER BY 1, 2
  SELECT o.*, i.id AS item FROM (SELECT id, cents FROM orders ORDER BY cents LIMIT 3 OFFSET 2) o LEFT JOIN order_items i ON i.order_id = o.id ORDER BY cents, item
  SELECT p.id, i.id AS item FROM (SELECT id FROM products ORDER BY id LIMIT 2) p JOIN order_items i ON i.product_id = p.id ORDER BY 2
  SELECT p.*, i.id AS item FROM (SELECT id, name FROM products ORDER BY id LIMIT 3) p LEFT JOIN order_items i ON i.product_id = p.id AND i.order_id = 21 ORDER BY 1, 3
  SELECT DISTINCT d.o_id AS ids, d.o_id FROM (SELECT o.id AS o_id, i.id AS i_id FROM orders o LEFT JOIN order_items i ON i.order_id = o.id) d ORDER BY d.o_id DESC, o_id LIMIT 5
  SELECT 1 AS found FROM (SELECT 1 AS one) d WHERE EXISTS (SELECT 1 FROM orders WHERE cents > 900) LIMIT 1
  SELECT id, (SELECT max(cents) FROM orders o WHERE o.user_id = u.id) AS top FROM users u ORDER BY top, id
  SELECT id FROM users u WHERE NOT EXISTS (SELECT 1 FROM orders WHERE user_id = u.id AND cents > 800) ORDER BY id
  SELECT id FROM users WHERE id NOT IN (SELECT user_id FROM orders WHERE cents > 800) ORDER BY id
  SELECT id FROM users WHERE id IN (SELECT quantity FROM order_items WHERE user_id = 5) ORDER BY id
  SELECT id FROM users u WHERE EXISTS (SELECT 1 FROM (SELECT user_id FROM orders ORDER BY cents LIMIT 2) o WHERE o.user_id = u.id) ORDER BY id
  SELECT id FROM products p WHERE EXISTS (SELECT i.product_id FROM order_items i WHERE i.order_id < 13 AND p.id = i.product_id) ORDER BY id
  SELECT id FROM products p WHERE NOT EXISTS (SELECT 1 FROM order_items i WHERE i.order_id = 21 AND p.id = i.product_id) ORDER BY id
  SELECT max(n) AS n FROM (SELECT status, count(*) AS n FROM orders GROUP BY status) s
  SELECT id FROM users UNION SELECT quantity FROM order_items ORDER BY 1
  WITH t AS (SELECT user_id, sum(cents) AS s FROM orders GROUP BY user_id) SELECT * FROM t WHERE s > (SELECT avg(s) FROM t) ORDER BY 1
  SELECT id, rank() OVER (PARTITION BY user_id ORDER BY cents) AS place FROM orders ORDER BY place, id LIMIT 9
  WITH t AS (SELECT id FROM orders ORDER BY cents LIMIT 3) SELECT a.id, b.id AS b, (SELECT count(*) FROM t) AS n FROM t a, t b ORDER BY 1, 2
  SELECT missing FROM orders ORDER BY id`)

const byPrimaryKey =
  'SELECT o.*, count(*) AS n FROM orders o JOIN order_items i ON i.order_id = o.id GROUP BY o.id ORDER BY o.id'
const onMysql = lines(`
  SELECT status, group_concat(id ORDER BY id DESC SEPARATOR '-') AS ids FROM orders GROUP BY status ORDER BY 1
  SELECT user_id, sum(cents) AS cents FROM orders GROUP BY user_id HAVING cents > 1500 ORDER BY 1 LIMIT 1, 3
  SELECT id, json_array(id, status) AS j, (SELECT json_object('n', count(*)) FROM order_items WHERE order_id = o.id) AS k FROM orders o ORDER BY id`)
const mergedOn = {
  postgres: lines(`
    ${byPrimaryKey}
    SELECT status, array_agg(id ORDER BY id) FILTER (WHERE cents > 300), bool_or(cents > 900) FROM orders GROUP BY 1 ORDER BY 1
    SELECT DISTINCT ON (user_id) * FROM orders ORDER BY user_id, cents LIMIT 5
    SELECT json_agg(t.id) FROM (SELECT id FROM orders ORDER BY cents) t
    SELECT public.orders.id::text, status COLLATE "C" FROM public.orders ORDER BY cents OFFSET ? FETCH FIRST ROW ONLY
    SELECT u.id, l.data FROM users u LEFT JOIN LATERAL (SELECT json_agg(o.id ORDER BY o.id) AS data FROM (SELECT * FROM orders o WHERE o.user_id = u.id ORDER BY cents LIMIT ?) o) l ON true ORDER BY u.id`),
  mysql: [...onMysql, byPrimaryKey],
  mariadb: onMysql,
}

const refused = lines(`
  SELECT a.id FROM orders a JOIN orders b ON a.cents = b.cents
  SELECT u.id FROM users u JOIN orders o ON o.user_id = u.id OR o.cents = 0
  SELECT u.id FROM users u CROSS JOIN orders o LEFT JOIN order_items i ON i.user_id = u.id AND i.order_id = o.id
  SELECT id, (SELECT count(*) FROM orders b WHERE b.cents > a.cents) FROM orders a
  SELECT id, row_number() OVER (PARTITION BY status ORDER BY user_id) FROM orders
  SELECT * FROM (SELECT id, count(*) OVER () AS n FROM orders) o
  SELECT (SELECT max(o.cents)) FROM orders o`)

export function mergeCases(fixture: PoolFixture): void {
  const { engine } = fixture
  const isPostgres = engine === 'postgres'

  it.each([...merged, ...mergedOn[engine]])('merges %s', async (text) => {
    const values = valuesOf(text)
    const { error } = await fixture.same(text, values)
    expect(!!error).toBe(text.includes('missing'))
    if (!isPostgres)
      await fixture.same(
        async (pool) => (await pool.execute({ sql: text, values, rowsAsArray: true }))[0],
      )
  })

  it('calls a function once for each output', async () => {
    const call = isPostgres ? 'gen_random_uuid()' : 'uuid()'
    const [row] = await rowsOf(
      fixture.pool,
      `SELECT ${call} AS a, ${call} AS b FROM users ORDER BY id`,
    )
    expect(row.a).not.toBe(row.b)
  })

  it('refuses what needs rows of two shards in one place', async () => {
    for (const text of refused) await fixture.refused(text, /several shard keys/)
  })

  it("merges with the caller's row mode and type parsers", async () => {
    const text =
      'SELECT status, min(created_at) AS x, count(*) AS x FROM orders GROUP BY status ORDER BY 2'
    const types = { getTypeParser: (oid) => (value) => `${oid} ${value}` }
    const typeCast = (field) => `${field.type} ${field.string()}`
    await fixture.same((pool) =>
      rowsOf(
        pool,
        isPostgres ? { text, types, rowMode: 'array' } : { sql: text, typeCast, rowsAsArray: true },
      ),
    )
  })

  it('refuses a parameter without a value', async () => {
    const [first, second] = isPostgres ? ['$1', '$2'] : ['?', '?']
    await fixture.refused(`SELECT id FROM orders WHERE user_id = ${first}`, /1 has no value/)
    for (const start of ['SELECT count(*) FROM orders', 'DELETE FROM order_items'])
      await fixture.refused(`${start} WHERE id > ${first} AND id < ${second}`, /2 has no/, [1])
  })

  it.runIf(!isPostgres)('refuses typeCast: false only in a merge of execute()', async () => {
    const send = (method, where) => async (pool) => {
      const sql = `SELECT id, status FROM orders WHERE ${where} ORDER BY id LIMIT 2`
      return (await pool[method]({ sql, typeCast: false }, [21]))[0]
    }
    await fixture.refused(send('execute', 'id >= ?'), /typeCast: false.*Use query\(\)/)
    await fixture.same(send('execute', 'user_id = 2 AND id = ?'))
    await fixture.same(send('query', 'id >= ?'))
  })

  async function sameByQuery(build) {
    let plain = { sql: '', parameters: [] }
    const rows = await fixture.shop.query((tables) => {
      plain = build(tables).compile()
      return build(tables)
    })
    expect(rows, plain.sql).toEqual(await rowsOf(fixture.twin, plain.sql, plain.parameters))
  }
  const orders = (tables) => tables.selectFrom('orders as o')
  const mine = (tables) => orders(tables).select('o.id').where('o.user_id', '=', 2).orderBy('o.id')
  const items = (tables) => tables.selectFrom('order_items as i').select('i.id')
  const withItems = (query) => query.innerJoin('order_items as i', 'i.order_id', 'o.id')

  it('query() answers reports without a limit, and any shape of one key', async () => {
    const list = (t) =>
      t.fn
        .agg(isPostgres ? 'array_agg' : 'group_concat', ['id'])
        .orderBy('id')
        .as('ids')
    const month = (e) =>
      isPostgres
        ? e.fn('to_char', ['created_at', e.val('MM')])
        : e.fn('ifnull', [e.fn('month', ['created_at']), e.lit(0)])
    for (const build of [
      (t) => orders(t).selectAll().where('id', '=', 21),
      (t) => orders(t).selectAll().where('user_id', '=', null),
      (t) =>
        orders(t)
          .select(t.fn('COUNT', ['id']).as('n'))
          .where('user_id', 'in', [1, null, 5]),
      (t) => orders(t).select(list(t)).groupBy('status').orderBy('status'),
      (t) => orders(t).select(list(t)).groupBy('user_id').orderBy('user_id'),
      (t) =>
        orders(t)
          .select((e) => month(e).as('m'))
          .groupBy('m')
          .orderBy('m'),
      (t) =>
        withItems(orders(t))
          .select('i.id')
          .where(sql`(cents > 500 or status = 'new')`)
          .orderBy('i.id'),
      (t) =>
        withItems(mine(t))
          .select(['cents', t.fn.countAll().as('n')])
          .groupBy('o.id'),
      (t) => mine(t).select(sql`extract(year from created_at)`.as('y')),
      (t) => mine(t).where((e) => e.exists(items(e).whereRef('i.order_id', '=', 'o.id'))),
      (t) =>
        t
          .with('own', mine)
          .selectFrom('own')
          .select('id')
          .union(items(t).where('user_id', '=', 2))
          .orderBy('id'),
    ])
      await sameByQuery(build)
  })

  it('query() refuses a query that only seems to have one key', async () => {
    for (const build of [
      (t) => mine(t).where((e) => e.exists(items(e))),
      (t) => mine(t).where((e) => e.exists(items(e).where('user_id', '=', 3))),
      (t) => mine(t).where((e) => e.exists(items(e).whereRef('user_id', '=', 'user_id'))),
      (t) => mine(t).where(sql`cents > (select count(*) from users)`),
      (t) => mine(t).where(sql`true) or (true`),
    ])
      await expect(fixture.shop.query(build)).rejects.toThrow(/subquery/)
  })

  it('sends one statement to each database for a page, and one more to sort it', async () => {
    const prototype = await fixture.withConnection(fixture.real.a, Object.getPrototypeOf)
    const spy = vi.spyOn(prototype, 'query')
    onTestFinished(() => spy.mockRestore())
    async function count(read) {
      await read()
      spy.mockClear()
      await read()
      const texts = spy.mock.calls.map(([sent]) => sent.text ?? sent.sql ?? sent)
      return texts.filter((text) => /cents/.test(text)).length
    }
    const page = (t) => orders(t).select('cents').limit(10)
    expect(await count(() => fixture.shop.query((t) => page(t).orderBy('id')))).toBe(3)
    expect(await count(() => fixture.shop.query(page))).toBe(2)
    expect(
      await count(() => fixture.pool.query('SELECT cents FROM orders ORDER BY id LIMIT 10')),
    ).toBe(3)
    expect(await count(() => fixture.pool.query('SELECT cents FROM orders LIMIT 10'))).toBe(2)
  })

  it('merges exactly, or names the column, while tables are altered one by one', async () => {
    const { real, shop, pool, usersIn } = await fixture.open({ shards: { rowsMax: 5 } })
    const total = (func) => (t) => orders(t).select(func(t.fn).as('n'))
    const number = async (build) => Number((await shop.query(build))[0].n)
    for (const id of [9, 10, 11])
      await pool.query(`INSERT INTO users (id, email) VALUES (${id}, '')`)
    expect(
      await number((t) => t.selectFrom('users').select(t.fn.count('id').distinct().as('n'))),
    ).toBe(11)
    const sum = total((fn) => fn.sum('cents'))
    const before = await number(sum)
    await real.b.query(
      `ALTER TABLE orders_1 ${isPostgres ? 'ALTER cents TYPE' : 'MODIFY cents'} decimal(9, 2)`,
    )
    await real.b.query(`UPDATE orders_1 SET cents = cents + 0.25 WHERE id = ${usersIn.b[0]}1`)
    expect(await number(sum)).toBe(before + 0.25)
    expect(Number((await rowsOf(pool, 'SELECT sum(cents) AS n FROM orders'))[0].n)).toBe(
      before + 0.25,
    )
    await real.a.query('ALTER TABLE orders_0 RENAME COLUMN status TO state')
    await expect(shop.query((t) => orders(t).selectAll().orderBy('id').limit(1))).rejects.toThrow(
      'state and status',
    )
    await expect(pool.query('SELECT * FROM orders ORDER BY id LIMIT 1')).rejects.toThrow(
      /state.*status/,
    )
    expect(await number(sum)).toBe(before + 0.25)
  })
}
