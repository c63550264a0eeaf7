/** What a projection must do on every engine. Each case gets the fixture of `shop.ts`. */
import { expect } from 'vitest'
import { failsOn } from './shop.ts'

export const cases = {
  async 'CQ-3: a deploy and a rollback under load apply and send everything once'(shop) {
    const old = await shop.start()
    await old.show('ann')
    const writer = shop.define()
    let isOver = false
    const load = (async () => {
      for (let count = 0; !isOver; count += 1) {
        await writer.place(['ann', '茶'][count % 2])
        await shop.pause(count < 50 ? 15 : 200)
      }
    })()
    const next = await shop.start({ version: 2 })
    await shop.until(() => shop.hasVersion(2))
    await next.lines.rebuild()
    await next.node.stop()
    await shop.until(() => shop.hasVersion(1))
    isOver = true
    await load
    await shop.start()
    await old.show('ann')
    await shop.expectExact()
  },

  async 'CQ-3: without an old process, the events that it never saw are live'(shop) {
    const old = await shop.start()
    await old.show('ann')
    await old.node.stop()
    const seen = []
    const before = (label, context) => seen.push({ label, ...context })
    const next = shop.define({ version: 2, before })
    const position = await next.place('ann', next.orders, { id: 'b', metadata: { by: '李' } })
    await next.node.start()
    await next.lines.wait(position)
    await shop.expectExact()
    const common = { aggregate: 'order', at: expect.any(Date) }
    expect(seen).toMatchObject([
      { ...common, label: 'ann 1', revision: 1, isRebuild: true, metadata: {} },
      { ...common, label: 'ann 2', revision: 2, isRebuild: false, id: 'b', metadata: { by: '李' } },
    ])
  },

  async 'CQ-3: a second aggregate joins in a new version, and its history sends nothing'(shop) {
    const old = await shop.start()
    await old.place('ann', old.payments)
    await old.show('ann')
    const next = await shop.start({ version: 2, sources: ['payment', 'order'] })
    await shop.until(() => shop.hasVersion(2))
    await next.show('ann', next.payments)
    await next.show('ann')
    await next.lines.rebuild()
    expect(await shop.labels()).toEqual(shop.placed.toSorted())
    expect(await shop.sent()).toEqual(['ann 1', 'paid ann 2', 'ann 2'])
    await expect(next.lines.wait('999999')).rejects.toThrow('"payment" or "order"')
    await expect(next.lines.park('ann')).rejects.toThrow('aggregate of park()')
  },

  async 'CQ-4: a parked key waits through a rebuild, and resumes once and in order'(shop) {
    let before = failsOn('茶 2')
    const { lines, place, show } = await shop.start({ before: (label) => before(label) })
    await show('茶')
    const waiting = await place('茶')
    await shop.until(() => shop.named('projectionBlocked').length > 0)
    await lines.park('茶')
    await place('茶')
    await show('bob')
    await lines.rebuild()
    expect(await shop.labels()).toEqual(['bob 1', '茶 1'])
    expect(await lines.parked()).toMatchObject([
      { aggregate: 'order', key: '茶', revision: 2, waiting: 2, isAutomatic: false },
    ])
    await expect(lines.wait(waiting, { timeoutMs: 100 })).rejects.toThrow('has not reached')
    before = failsOn('茶 3')
    await expect(lines.resume('茶')).rejects.toThrow('poison in 茶 3')
    await lines.wait(waiting)
    before = failsOn()
    await Promise.all([lines.resume('茶'), lines.resume('茶'), place('茶')])
    await show('茶')
    expect(await shop.sent()).toEqual(['茶 1', 'bob 1', '茶 2', '茶 3', '茶 4', '茶 5'])
    expect(await lines.parked()).toEqual([])
    await shop.expectExact()
  },

  async 'CQ-4: a key that fails only in the rebuild is resumed without sending twice'(shop) {
    const old = await shop.start()
    for (const key of ['ann', 'ann', 'ann', 'bob']) await old.show(key)
    let before = failsOn('ann 2')
    const next = await shop.start({ version: 2, before: (label) => before(label) })
    await shop.until(() => shop.named('projectionBlocked').some(({ isRebuild }) => isRebuild))
    await next.lines.park('ann')
    await old.place('ann')
    await shop.until(() => shop.hasVersion(2))
    await next.show('bob')
    expect(await shop.labels()).toEqual(['ann 1', 'bob 1', 'bob 2'])
    before = failsOn()
    await next.lines.resume('ann')
    await shop.expectExact()
  },

  async 'CQ-2: an erasure reaches the read model, also for a parked key'(shop) {
    const { orders, lines, place, show } = await shop.start()
    for (const key of ['ann', 'bob']) await show(key)
    await lines.park('bob')
    await place('bob')
    for (const key of ['ann', 'bob']) await orders.erase(key)
    await show('cy')
    expect([await shop.labels(), await lines.parked()]).toEqual([['cy 1'], []])
    await lines.rebuild()
    expect(await shop.labels()).toEqual(['cy 1'])
  },

  async 'CQ-3: names that are unique in a schema outlive rebuilds'(shop) {
    const { line, ask, database } = shop
    const child = `${line}_child`
    const own = {
      postgres: (name, labels) => [
        `CREATE TYPE ${line}_state AS ENUM (${labels}); CREATE SEQUENCE ${line}_seq`,
        `ALTER TABLE ${name} ADD ${line}_state ${line}_state, ADD n INT DEFAULT nextval('${line}_seq')`,
        `ALTER SEQUENCE ${line}_seq OWNED BY ${name}.n`,
        `COMMENT ON CONSTRAINT ${line}_pk ON ${name} IS 'CREATE INDEX x ON y'`,
        `CREATE FUNCTION ${line}_f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$`,
        `CREATE TRIGGER ${line}_t BEFORE INSERT ON ${name} FOR EACH ROW EXECUTE FUNCTION ${line}_f()`,
      ],
      sqlite: (name) => [`CREATE TRIGGER ${line}_t AFTER INSERT ON ${name} BEGIN SELECT 1; END`],
      mysql: (name) => [
        `CREATE TRIGGER ${line}_t BEFORE INSERT ON ${name} FOR EACH ROW SET @n = 1`,
      ],
    }[database.dialect]
    const tables = (labels) => ({
      [line]: (name) => [
        `CREATE TABLE ${name} (label VARCHAR(100), owner VARCHAR(100), version INT,
          CONSTRAINT ${line}_pk PRIMARY KEY (label), CONSTRAINT ${line}_positive CHECK (version > 0))`,
        `CREATE INDEX ${line}_owner ON ${name} (owner)`,
        ...own(name, labels),
      ],
      [child]: (name, all) => `CREATE TABLE ${name} (label VARCHAR(100) PRIMARY KEY,
        CONSTRAINT ${line}_fk FOREIGN KEY (label) REFERENCES ${all[line]} (label))`,
    })
    const old = await shop.start({ tables: tables(`'open'`) })
    await old.show('ann')
    await ask(`CREATE INDEX ${line}_by_hand ON ${line} (version)`)
    for (const _ of [1, 2]) await old.lines.rebuild()
    await shop.start({ version: 2, tables: tables(`'open', 'paid'`) })
    await shop.until(() => shop.hasVersion(2))
    await shop.expectExact()
    expect(shop.named('projectionObjectsDropped')).toEqual([])
    if (database.dialect === 'mysql') await ask(`DROP INDEX ${line}_by_hand ON ${line}`)
    if (database.dialect !== 'postgres') return
    await ask(`INSERT INTO ${line} VALUES ('x', 'x', 2, 'paid'::${line}_state)
      ON CONFLICT ON CONSTRAINT ${line}_pk DO NOTHING`)
    const leftovers = `SELECT relname FROM pg_class WHERE relname LIKE '%${line}%rebuild%'
      UNION ALL SELECT typname FROM pg_type WHERE typname LIKE '%${line}%rebuild%'`
    expect(await ask(leftovers)).toEqual([])
  },

  async 'CQ-3: corrected code begins a blocked rebuild anew'(shop) {
    const old = await shop.start()
    for (const key of ['ann', 'bob']) await old.show(key)
    const apply = (tx, label, _key, tables) => {
      failsOn('bob 1')(label)
      return shop.run(tx, `INSERT INTO ${tables[shop.line]} (label) VALUES ('wrong')`)
    }
    const broken = await shop.start({ version: 2, apply })
    await shop.until(() => shop.named('projectionBlocked').length > 0)
    await broken.node.stop()
    await shop.start({ version: 2 })
    await shop.until(() => shop.named('projectionRebuilt').length > 0)
    await shop.expectExact()
  },

  async 'CQ-3: the live version drops the tables of a rebuild that was rolled back'(shop) {
    const old = await shop.start()
    for (const key of ['ann', 'bob']) await old.show(key)
    await old.node.stop()
    const next = await shop.start({ version: 2, before: failsOn('bob 1') })
    await shop.until(() => shop.named('projectionBlocked').length > 0)
    await next.node.stop()
    expect(await shop.rebuildTables()).toEqual([`${shop.line}_rebuild2`])
    const restored = await shop.start()
    await shop.until(() => shop.named('projectionRebuildAbandoned').length > 0)
    expect(await shop.rebuildTables()).toEqual([])
    await restored.lines.rebuild()
    await shop.expectExact()
  },

  async 'CQ-2: an erasure rebuilds a projection without erase, and sends nothing again'(shop) {
    const { orders, lines, show } = await shop.start({ erase: undefined })
    for (const key of ['ann', 'bob']) await show(key)
    await lines.wait((await orders.erase('ann')).position)
    expect(await shop.labels()).toEqual(['bob 1'])
    await show('cy')
    expect(await shop.sent()).toEqual(['ann 1', 'bob 1', 'cy 1'])
    expect(shop.named('projectionRebuilt')).toHaveLength(1)
  },

  async 'CQ-2: a table that has left tables is named at the swap and at each erasure'(shop) {
    const create = (name) => `CREATE TABLE ${name} ${shop.columns}`
    const extra = `${shop.line}_extra`
    const old = await shop.start({ tables: { [shop.line]: create, [extra]: create } })
    for (const key of ['ann', 'bob']) await old.show(key)
    await old.node.stop()
    const { orders, lines, show } = await shop.start({ version: 2 })
    await shop.until(() => shop.named('projectionRebuilt').length > 0)
    await expect(lines.wait((await orders.erase('ann')).position)).rejects.toThrow(extra)
    await shop.ask(`DROP TABLE ${extra}`)
    await orders.erase('bob')
    await show('cy')
    expect(shop.named('projectionTablesRetired')).toMatchObject([{ tables: extra }])
    expect(shop.named('projectionErasureIncomplete')).toMatchObject([{ tables: extra, key: 'ann' }])
  },

  async 'CQ-3: a rebuild that writes the live table is refused'(shop) {
    const insert = `INSERT INTO ${shop.line} (label) VALUES (?)`
    const apply = (tx, label, _key, _tables, { isRebuild }) =>
      shop.run(tx, insert, `${label} ${isRebuild}`)
    const { lines, show } = await shop.start({ apply })
    await show('ann')
    await expect(lines.rebuild()).rejects.toThrow('wrote a live table')
    expect(await shop.labels()).toEqual(['ann 1 false'])
  },
}

export const serverCases = {
  async 'CQ-3: an inherited index that does not fit a changed column is named'(shop) {
    const { line, columns, database } = shop
    const old = await shop.start()
    await old.show('ann')
    await shop.ask(`CREATE INDEX ${line}_by_hand ON ${line} (owner, version)`)
    const type = database.dialect === 'postgres' ? 'JSON' : 'TEXT'
    const create = (name) =>
      `CREATE TABLE ${name} ${columns.replace('owner VARCHAR(100)', `owner ${type}`)}`
    const { lines } = shop.define({ version: 2, tables: { [line]: create } })
    await expect(lines.rebuild()).rejects.toThrow(`the index ${line}_by_hand of ${line}`)
  },
  async 'CQ-2: a slow batch moves the checkpoint only past what it has applied'(shop) {
    const { node, lines, place, show } = shop.define({
      sources: ['order', 'payment'],
      async apply(tx, label, _key, tables) {
        if (label === 'ann 1') await shop.pause(2_100)
        await shop.run(tx, `INSERT INTO ${tables[shop.line]} (label) VALUES (?)`, label)
      },
    })
    for (const key of ['ann', 'bob']) await place(key)
    await node.start()
    await show('cy')
    await lines.rebuild()
    expect(await shop.labels()).toEqual(shop.placed.toSorted())
  },

  async 'CQ-3: the swap waits behind a report, while the old tables stay up to date'(shop) {
    const { lines, show } = await shop.start()
    await show('ann')
    const report = await shop.database.session()
    await report.ask('BEGIN')
    await report.ask(`SELECT * FROM ${shop.line}`)
    const rebuild = lines.rebuild()
    await shop.until(() => shop.named('projectionRebuildDelayed').length > 0)
    await show('ann')
    report.release(false)
    await rebuild
    await show('ann')
    await shop.expectExact()
  },
}

/** A process whose database answers nothing more from its statement or transaction number `last`, as if it had been killed. */
function dyingAt(database, last, onDeath) {
  let steps = 0
  function step(work) {
    if (++steps < last) return work()
    onDeath()
    return new Promise(() => {})
  }
  return {
    ...database,
    transaction: (...args) => step(() => database.transaction(...args)),
    session: () => step(database.session),
  }
}

export const crashCases = {
  async 'CQ-3: after a crash at any step of a rebuild, the next one completes'(shop) {
    const old = await shop.start()
    await old.show('ann')
    for (let last = 1, isDone = false; !isDone; last += 1) {
      const death = new Promise((resolve) => {
        const into = dyingAt(shop.database, last, resolve)
        const { lines } = shop.define({ into })
        lines.rebuild().then(() => resolve('survived'), resolve)
      })
      const end = await death
      expect([undefined, 'survived']).toContain(end)
      isDone = end === 'survived'
      await old.show('ann')
      await old.lines.rebuild()
      expect(await shop.labels()).toEqual(shop.placed.toSorted())
    }
    await shop.expectExact()
    if (shop.database.dialect !== 'mysql') return
    expect(await shop.ask(`SHOW TABLES LIKE '${shop.line}_rebuild%'`)).toEqual([])
  },
}
