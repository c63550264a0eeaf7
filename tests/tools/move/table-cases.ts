/** Events, projections, audit logs and search indexes in a move between two SQL engines. */
import { DatabaseSync } from 'node:sqlite'
import { aggregate, auditLog, projection, searchIndex } from 'holdfast/data'
import { mariadb } from 'holdfast/drivers/mariadb'
import { mysql } from 'holdfast/drivers/mysql'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import { topic } from 'holdfast/messaging'
import mysql2 from 'mysql2/promise'
import pg from 'pg'
import type { ExpectStatic } from 'vitest'
import { patience, run } from './shop.ts'
import { addressIn, move, type TestStore, withNode } from './stores.ts'

const secrets = ['0123456789abcdef'.repeat(4)]
export const hasSearch = ({ engine }: TestStore) => engine === 'sqlite' || engine === 'postgres'

function connect({ engine, store, schema }: TestStore) {
  if (engine === 'sqlite') {
    const file = new DatabaseSync(store, { timeout: 10_000 })
    return { into: sqlite(file), close: () => file.close() }
  }
  const pool =
    engine === 'postgres' ? new pg.Pool({ connectionString: store }) : mysql2.createPool(store)
  return {
    into: { postgres, mysql, mariadb }[engine](pool, schema && { schema }),
    close: () => pool.end(),
  }
}

const execute = (tx, text) => (tx.query ? tx.query(text) : tx.exec(text))

/** Runs `work` on a node with two aggregates, an audit log and an index. Nothing follows the events until `follow`. */
export async function withBank(store: TestStore, work, readModels = store) {
  let connection: ReturnType<typeof connect> | undefined
  async function define(node) {
    await node.port('database')
    connection = connect(readModels)
    const { into } = connection
    const sum = { initial: 0, apply: (total, cents) => total + cents }
    const [accounts, loans] = [aggregate(node, 'account', sum), aggregate(node, 'loan', sum)]
    const audit = auditLog(node, 'refunds')
    const notes =
      hasSearch(store) && searchIndex(node, 'notes', { fields: { text: 'text' }, shards: 2 })
    async function append(entry) {
      await node.start()
      const { tx, ask, release } = await into.session()
      await ask('BEGIN')
      await audit.append(tx, entry)
      await ask('COMMIT')
      release()
    }
    /** `fresh` has what each reader got as new. */
    async function follow() {
      const fresh = { lines: [], count: [] }
      const lines = projection(node, 'lines', {
        from: [accounts, loans],
        into,
        ttlMs: 1_000,
        tables: { line: (name) => `CREATE TABLE ${name} (id VARCHAR(80) PRIMARY KEY, cents INT)` },
        erase() {},
        apply(tx, cents, _key, { line }, { isRebuild, id }) {
          if (!isRebuild) fresh.lines.push(cents)
          return execute(tx, `INSERT INTO ${line} VALUES ('${id}', ${cents})`)
        },
      })
      const count = projection(node, 'count', {
        from: loans,
        into,
        ttlMs: 1_000,
        erase() {},
        apply: (_tx, cents) => void fresh.count.push(cents),
      })
      loans.publish(topic(node, 'loans', { partitions: 1 }), { from: 'oldest' })
      await node.start()
      const reached = async () =>
        (await run(node, 'SELECT id FROM holdfast_event_publisher')).rows.map(({ id }) => `${id}`)
      return { lines, count, fresh, reached }
    }
    await work({ node, accounts, loans, audit, notes, append, follow })
    await node.stop()
  }
  await withNode(store, define, { secrets }).finally(() => connection?.close())
}

/** A move that dies after each write of a page, and is run again. */
async function moveWithCrashes(
  expect: ExpectStatic,
  from: TestStore,
  to: TestStore,
): Promise<[number, object]> {
  const { driver, place } = await addressIn(to)
  const seen = new Set<string>()
  async function transfer(context) {
    const real = await driver.transfer(context)
    async function crashing(statement) {
      const answer = await real.database.run(statement)
      const point = JSON.stringify(statement)
      const isWrite = /INSERT INTO holdfast_(event|audit|projection)\b/.test(statement.text)
      if (!isWrite || seen.has(point)) return answer
      seen.add(point)
      throw new Error('crashed')
    }
    async function swapMark(expected, next) {
      const point = /"searchPosition":{.*?}/.exec(next)?.[0]
      const isSwapped = await real.swapMark(expected, next)
      if (point === undefined || seen.has(point)) return isSwapped
      seen.add(point)
      throw new Error('crashed')
    }
    return { ...real, swapMark, database: { ...real.database, run: crashing } }
  }
  for (;;) {
    const before = seen.size
    try {
      const crashing = { driver: { ...driver, transfer }, place }
      const report = await move(from, to, { to: crashing, silenceMs: 0 })
      return [seen.size, report]
    } catch (error) {
      if (seen.size === before) throw error
      if (before > 0) continue
      const reading = withBank(to, ({ accounts }) => accounts.get('ann'))
      await expect(reading).rejects.toThrow('are being moved here')
    }
  }
}

export async function movesTables(expect: ExpectStatic, from: TestStore, to: TestStore) {
  const movesSearch = hasSearch(from) && hasSearch(to)
  let checkpoint: string | undefined
  await withBank(from, async ({ accounts, loans, audit, notes, append, follow }) => {
    await accounts.run('ann', () => [700], { id: 'deposit' })
    await loans.run('ann', () => [1])
    await accounts.run('bob', () => [30])
    const { position } = await loans.run('bob', () => [2], { id: 'second' })
    const { lines, count, reached } = await follow()
    await lines.wait((await accounts.erase('bob')).position)
    await Promise.all([lines.wait(position), count.wait(position)])
    await expect.poll(reached, patience).toEqual(['second'])
    for (const by of ['ada', 'zoë 🙂']) await append({ by })
    ;({ checkpoint } = await audit.verify())
    if (!notes) return
    await Promise.all(['a', 'b', 'c'].map((id) => notes.set(id, { text: `red soap ${id}` })))
    await notes.delete('b')
  })
  // No reader has seen these, which fill more than a page.
  await withBank(from, async ({ accounts, loans }) => {
    await loans.run('ann', () => [4])
    await Promise.all(Array.from({ length: 510 }, (_, at) => accounts.run(`${at}`, () => [0])))
  })

  const [crashes, { summaries, leftovers }] = await moveWithCrashes(expect, from, to)
  expect(crashes).toBeGreaterThanOrEqual(6)
  expect(summaries.slice(4)).toEqual([
    { kind: 'events', names: 2, counts: { entry: 516 } },
    { kind: 'audit', names: 1, counts: { entry: 2 } },
    ...(movesSearch ? [{ kind: 'search', names: 1, counts: { document: 2 } }] : []),
  ])
  expect(leftovers.some(({ what }) => what === 'search indexes (notes)')).toBe(
    hasSearch(from) && !movesSearch,
  )

  await withBank(to, async ({ node, accounts, loans, audit, notes, append, follow }) => {
    await accounts.run('ann', () => [700], { id: 'deposit' })
    expect([await accounts.get('ann'), await accounts.get('bob')]).toEqual([700, 0])
    const { position } = await loans.run('bob', () => [8], { id: 'last' })
    const last = await accounts.run('ann', () => [50])
    const published = []
    topic(node, 'loans', { partitions: 1 })
      .group('reader')
      .consume(({ event }) => void published.push(event), { concurrency: 1 })
    const { lines, count, fresh } = await follow()
    await Promise.all([lines.wait(position), lines.wait(last.position), count.wait(position)])
    const [{ total }] = (await run(node, 'SELECT sum(cents) AS total FROM line')).rows
    expect(Number(total)).toBe(765)
    expect(fresh.count).toEqual([4, 8])
    expect(fresh.lines.filter((cents) => cents > 0).sort()).toEqual([4, 50, 8])
    expect(fresh.lines).toHaveLength(513)
    await expect.poll(() => published, patience).toEqual([1, 2, 4, 8])

    await append({ by: 'eve' })
    expect(await audit.verify({ atLeast: checkpoint })).toEqual({
      entries: 3,
      checkpoint: expect.any(String),
    })
    if (!movesSearch) return
    expect((await notes.find('"red soap"')).hits.map(({ id }) => id).sort()).toEqual(['a', 'c'])
  })
}
