/**
 * What a rebuild and a rename must keep, for each engine. `open` gives a new database.
 */
import { expect, onTestFinished, test } from 'vitest'
import { aggregate, projection } from '../../../../src/api/data.ts'
import { holdfast } from '../../../../src/node/index.ts'

export function rebuildCases(dialect, open) {
  const columns = '(receipt TEXT, owner TEXT, cents INT)'
  const create = (name) => `CREATE TABLE IF NOT EXISTS ${name} ${columns}`
  const insert = (tx, table, { receipt, cents }) => {
    const text = `INSERT INTO ${table} VALUES ('${receipt}', 'ann', ${cents}) ON CONFLICT DO NOTHING`
    return dialect === 'postgres' ? tx.query(text) : tx.exec(text)
  }

  async function bank() {
    const { database, leases, ask } = await open()
    const events = []
    function process() {
      const observe = [{ event: (name, fields) => events.push({ name, ...fields }) }]
      const node = holdfast({ namespace: 'bank', database, otherwise: leases(), observe })
      onTestFinished(() => node.stop({ drainMs: 0 }))
      const sum = { initial: 0, apply: (state, { cents }) => state + cents }
      function define(name, { source = 'account', ...options } = {}) {
        const from = aggregate(node, source, sum)
        const lines = projection(node, name, {
          from,
          into: database,
          tables: { line: create },
          apply: (tx, event, _key, { line }) => insert(tx, line, event),
          ...options,
        })
        const book = async (receipt, cents) =>
          lines.wait((await from.run('ann', () => [{ receipt, cents }])).position)
        return { ...lines, book }
      }
      return { node, define }
    }
    async function started(name, options) {
      const { node, define } = process()
      const lines = define(name, options)
      await node.start()
      return { ...lines, node }
    }
    const total = async (table = 'line') =>
      Number((await ask(`SELECT sum(cents) AS cents FROM ${table}`))[0].cents)
    const indexes = async () =>
      (
        await ask(
          dialect === 'postgres'
            ? `SELECT indexname AS name FROM pg_indexes WHERE tablename = 'line' AND schemaname = current_schema`
            : `SELECT name FROM sqlite_master WHERE type = 'index' AND tbl_name = 'line'`,
        )
      )
        .map(({ name }) => (dialect === 'postgres' ? name : name.replace(/_rebuild\d+/, '')))
        .sort()
    return { process, started, ask, total, indexes, events }
  }

  test('CQ-3: a table of two projections is not rebuilt', async () => {
    const { process, total } = await bank()
    const { node, define } = process()
    const [invoices, payments] = ['invoice', 'payment'].map((source) => define(source, { source }))
    await node.start()
    await invoices.book('a', -700)
    await payments.book('b', 900)
    await expect(invoices.rebuild()).rejects.toThrow('"bank/payment" also writes line')
    expect(await total()).toBe(200)
  })

  test('CQ-3: indexes with fixed names and indexes added by hand outlive two rebuilds', async () => {
    const { started, ask, total, indexes } = await bank()
    const line = (name) => [
      create(name),
      `CREATE UNIQUE INDEX IF NOT EXISTS line_once ON ${name} (receipt)`,
      `create index "by owner" on ${name}(owner)`,
      `CREATE INDEX ${name}_cents ON ${name} (cents)`,
    ]
    const lines = await started('statement', { tables: { line } })
    await ask('CREATE INDEX by_hand ON line (lower(owner), cents) WHERE cents > 0')
    for (const cents of [700, 700]) await lines.book('a', cents)
    for (const _ of [1, 2]) await lines.rebuild()
    expect(await indexes()).toEqual(['by owner', 'by_hand', 'line_cents', 'line_once'])
    expect(await total()).toBe(700)
  })

  test('CQ-3: a new version names the indexes that it cannot inherit', async () => {
    const { started, ask, total, indexes, events } = await bank()
    const old = await started('statement')
    await ask('CREATE UNIQUE INDEX once ON line (receipt)')
    await ask('CREATE INDEX by_owner ON line (owner)')
    await ask('CREATE INDEX by_cents ON line (cents)')
    for (const cents of [700, 700]) await old.book('a', cents)
    const line = (name) => create(name).replace('owner', 'customer')
    await (await started('statement', { version: 2, tables: { line } })).rebuild()
    expect([await indexes(), await total()]).toEqual([['by_cents'], 1_400])
    const { objects } = events.find(({ name }) => name === 'projectionObjectsDropped')
    expect(objects.split(', ').sort()).toEqual(['index by_owner', 'index once'])
  })

  test('CQ-3: a rebuild neither drops nor writes a table that is not its own', async () => {
    const { started, ask, total } = await bank()
    await ask(create('ledger'))
    const apply = (tx, event, _key, { line }) =>
      dialect === 'postgres'
        ? insert(tx, line, event).then(() => insert(tx, 'ledger', event))
        : void [line, 'ledger'].map((table) => insert(tx, table, event))
    const lines = await started('statement', { apply })
    await lines.book('a', 700)
    await expect(lines.rebuild()).rejects.toThrow('apply wrote ledger during a rebuild')
    const next = await started('statement', {
      version: 2,
      tables: { line: create, ledger: create },
    })
    await expect(next.rebuild()).rejects.toThrow('the table ledger has rows')
    expect([await total(), await total('ledger')]).toEqual([700, 700])
  })

  test('CQ-3: a rebuild does not cascade into another table', async () => {
    const { started, ask } = await bank()
    const line = (name) => create(name).replace('receipt TEXT', 'receipt TEXT PRIMARY KEY')
    const lines = await started('statement', { tables: { line } })
    await lines.book('a', 700)
    await ask('CREATE TABLE note (receipt TEXT REFERENCES line (receipt) ON DELETE CASCADE)')
    await ask(`INSERT INTO note VALUES ('a')`)
    await expect(lines.rebuild()).rejects.toMatchObject({ outcome: 'invalid' })
    expect(await ask('SELECT * FROM note')).toHaveLength(1)
  })

  test('CQ-2: a projection without tables says whether it was renamed', async () => {
    const { started, ask, total } = await bank()
    await ask(create('line'))
    const options = { tables: {}, apply: (tx, event) => insert(tx, 'line', event) }
    const old = await started('statement', options)
    await old.book('a', 700)
    await old.node.stop()
    await expect(started('lines', options)).rejects.toThrow('renamedFrom: false')
    await started('mail', { tables: {}, apply() {}, renamedFrom: false })
    await (await started('lines', { ...options, renamedFrom: 'statement' })).book('b', 20)
    expect(await total()).toBe(720)
  })

  test('CQ-2: a renamed projection applies no event twice, also beside its former name', async () => {
    const { started, total } = await bank()
    const old = await started('statement')
    await old.book('a', 700)
    await expect(started('lines')).rejects.toThrow(`set renamedFrom: 'statement'`)
    const renamed = await started('lines', { renamedFrom: 'statement' })
    await Promise.all([old.book('b', 20), renamed.book('c', 3)])
    await Promise.all([old.node.stop(), renamed.node.stop()])
    const later = await started('lines')
    await later.book('d', 4_000)
    expect(await total()).toBe(4_723)
    await later.rebuild()
    expect(await total()).toBe(4_723)
  })

  if (dialect !== 'postgres') return
  test('CQ-3: grants are inherited, and row-level security is not lost', async () => {
    const { started, ask } = await bank()
    const lines = await started('statement')
    await ask('GRANT SELECT ON line TO pg_monitor')
    await lines.rebuild()
    expect(await ask(`SELECT has_table_privilege('pg_monitor', 'line', 'SELECT') AS can`)).toEqual([
      { can: true },
    ])
    await ask('ALTER TABLE line ENABLE ROW LEVEL SECURITY')
    await expect(lines.rebuild()).rejects.toThrow('row-level security')
  })

  test('CQ-3: column grants and the replica identity are inherited; only a new version drops constraints and publications', async () => {
    const { started, ask, events } = await bank()
    const line = (name) => create(name).replace('cents INT', 'cents INT CHECK (cents <> 0)')
    const lines = await started('statement', { tables: { line } })
    await ask(`GRANT SELECT (owner) ON line TO pg_monitor; ALTER TABLE line REPLICA IDENTITY FULL;
      ALTER TABLE line ADD CONSTRAINT small CHECK (cents < 1000); CREATE PUBLICATION warehouse FOR TABLE line`)
    await expect(lines.rebuild()).rejects.toThrow('would lack constraint small')
    const next = await started('statement', { version: 2, tables: { line } })
    for (const _ of [1, 2]) await next.rebuild()
    const can = (column) =>
      `has_column_privilege('pg_monitor', oid, '${column}', 'SELECT') AS ${column}`
    expect(
      await ask(
        `SELECT ${can('owner')}, ${can('cents')}, relreplident FROM pg_class WHERE oid = 'line'::regclass`,
      ),
    ).toEqual([{ owner: true, cents: false, relreplident: 'f' }])
    expect(events.filter(({ name }) => name === 'projectionObjectsDropped')).toMatchObject([
      { objects: 'constraint small, membership of publication warehouse' },
    ])
  })
}
