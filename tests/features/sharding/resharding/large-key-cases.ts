/** Keys that are larger than a page of the mover. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'
import type { Fixture } from '../fixture.ts'
import { committed, countIn, hooked, inTurn, isMysql, moving, numbers, rowsIn } from './moving.ts'

export function largeKeyCases(fixture: Fixture): void {
  const { engine } = fixture
  const events =
    'CREATE TABLE events (tenant INT, id INT, amount BIGINT, note VARCHAR(40), PRIMARY KEY (tenant, id))'
  const fill = (count: number) =>
    `INSERT INTO events SELECT 1, n, n, 'a note of some length' FROM ${numbers(count)}`
  const totals = 'SELECT count(*) AS count, sum(amount) AS sum FROM events'

  it('OR-4: a large key moves with a composite, a text or no primary key, and with large rows', async () => {
    const name = engine === 'sqlite' ? "'it''s returning ' || n" : "concat('it''s returning ', n)"
    const body = engine === 'sqlite' ? 'hex(zeroblob(350000))' : "repeat('x', 700000)"
    const { start } = await moving(
      fixture,
      { pairs: 'tenant', named: 'tenant', loose: 'tenant', files: 'tenant' },
      [
        'CREATE TABLE pairs (tenant INT, x INT, y INT, PRIMARY KEY (tenant, x, y))',
        'CREATE TABLE named (tenant INT, name VARCHAR(40) PRIMARY KEY)',
        'CREATE TABLE loose (tenant INT, amount INT)',
        `CREATE TABLE files (tenant INT, id INT PRIMARY KEY, body ${isMysql(engine) ? 'LONGTEXT' : 'TEXT'})`,
      ],
      [
        `INSERT INTO pairs SELECT 1, n % 7, n FROM ${numbers(6_000)}`,
        `INSERT INTO named SELECT 1, ${name} FROM ${numbers(600)}`,
        `INSERT INTO loose SELECT 1, n % 10 FROM ${numbers(6_000)}`,
        `INSERT INTO files SELECT 1, n, ${body} FROM ${numbers(6)}`,
        ...(engine === 'sqlite' ? ['INSERT INTO named VALUES (1, NULL)'] : []),
      ],
    )
    await (await start()).expectMoved()
  })

  it('OR-2: a unique value that passes to an earlier row of a large key during the copy arrives', async () => {
    const unique = 'CREATE UNIQUE INDEX amounts ON events (amount)'
    const { a, b, start } = await moving(
      fixture,
      { events: 'tenant' },
      [events, unique],
      [fill(8_000)],
    )
    let swap: (() => Promise<unknown>) | undefined
    async function write(): Promise<void> {
      const work = (await countIn(b, 'events')) === 8_000 ? swap : undefined
      if (work) swap = undefined
      await work?.()
    }
    const { run, options } = await start({ databases: { a: hooked(a, write), b } })
    const { shard } = fixture.open({ ...options, databases: { a, b } })
    const statements = [
      'DELETE FROM events WHERE id > 3000',
      'UPDATE events SET amount = 7999 WHERE id = 0',
    ]
    swap = () => shard(1).transaction((tx) => inTurn(tx, statements))
    expect(await run()).toEqual(committed)
    expect([
      await countIn(b, 'events'),
      await rowsIn([b], 'SELECT id FROM events WHERE amount = 7999'),
    ]).toEqual([3_001, ['[0]']])
  })

  const rows = Number(process.env.HOLDFAST_TENANT_ROWS ?? 60_000)
  it(`OR-2: a tenant with ${rows} rows moves while it is written`, async () => {
    const { a, b, start } = await moving(fixture, { events: 'tenant' }, [events], [fill(rows)])
    const { run, shard } = await start({ timeoutMs: 600_000 })
    let [writes, longestMs, isOver] = [0, 0, false]
    const startMs = performance.now()
    const moved = run(300_000).finally(() => {
      isOver = true
    })
    for (; !isOver; await sleep(1_000)) {
      const beforeMs = performance.now()
      await shard(1).transaction((tx) =>
        inTurn(tx, [
          `UPDATE events SET amount = amount + 1 WHERE tenant = 1 AND id = ${(writes * 7_919) % rows}`,
          `INSERT INTO events VALUES (1, ${rows + writes}, 0, NULL)`,
        ]),
      )
      writes += 1
      longestMs = Math.max(longestMs, performance.now() - beforeMs)
    }
    expect(await moved).toEqual(committed)
    const [found] = await b.ask(totals)
    expect([Number(found?.count), Number(found?.sum), await countIn(a, 'events')]).toEqual([
      rows + writes,
      (rows * (rows - 1)) / 2 + writes,
      0,
    ])
    process.stdout.write(
      `${engine}: ${rows} rows in ${Math.round(performance.now() - startMs)} ms, ${writes} writes, the longest took ${Math.round(longestMs)} ms\n`,
    )
  }, 1_800_000)
}
