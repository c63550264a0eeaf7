/** Copies that lag or differ, and broadcasts without row events. */
import { expect, it, vi } from 'vitest'
import { byHash } from '../../../../src/api/data.ts'
import { type Connected, connect } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import { intercepted } from '../migrate/empty-shop.ts'
import { committed, countIn, inTurn, rowsIn } from '../resharding/moving.ts'
import { orders, plans, swap, twoPlans } from './event-cases.ts'
import { openShop, tenants } from './shop.ts'

/** The database as a process sees it that dies once `isDead`: its open transactions roll back. */
export function dyingWith(database: Connected, isDead: () => Promise<boolean>): Connected {
  async function requireAlive(): Promise<void> {
    if (await isDead()) throw new Error('the process has died')
  }
  return {
    ...database,
    async session() {
      await requireAlive()
      const session = await database.session()
      if (database.dialect === 'sqlite') return session
      const query = (...values) => requireAlive().then(() => session.tx.query(...values))
      return { ...session, tx: { query, config: session.tx.config } }
    },
  }
}

export function recoveryCases(fixture: Fixture): void {
  const { engine } = fixture
  const versionIn = async ({ ask }: Connected) =>
    Number(
      (await ask("SELECT version FROM holdfast_shard WHERE scope LIKE '% broadcast'"))[0]?.version,
    )
  async function openPlans(options = {}, schema = [plans, orders]) {
    const shop = await openShop(fixture, schema, { broadcast: ['plans'], ...options })
    const { a, b } = shop
    await shop.change(twoPlans)
    await shop.fill('orders', (tenant) => [tenant, 1])
    return {
      ...shop,
      prices: () => rowsIn([a, b], 'SELECT price FROM orders JOIN plans ON id = plan'),
      /** Commits in the source alone. */
      async interrupt(...texts: string[]): Promise<void> {
        const version = await versionIn(a)
        const dying = dyingWith(b, async () => (await versionIn(a)) > version)
        await expect(
          shop.reopen({ databases: { a, b: dying } }).change(...texts),
        ).rejects.toMatchObject({
          outcome: 'unknown',
          details: { committedIn: 'a' },
        })
        expect(await versionIn(b)).toBe(version)
      },
    }
  }
  const atFirstPrice = tenants.map(() => '[10]')

  it('SH-5: a started process or the next broadcast repeats the events after a crash', async () => {
    const { interrupt, change, reopen, prices, expectEqualCopies } = await openPlans()
    await interrupt(...swap)
    await change('UPDATE plans SET id = 5 WHERE id = 2')
    await expectEqualCopies()
    expect(await prices()).toEqual(atFirstPrice)
    await interrupt('UPDATE plans SET id = 6 WHERE id = 5')
    await reopen().node.start()
    await vi.waitFor(expectEqualCopies, 20_000)
    expect(await prices()).toEqual(atFirstPrice)
  })

  it.each([undefined, false])(
    'SH-5: a lagging copy keeps the rows that refer to a row of its own, with guard: %s',
    async (guard) => {
      const { interrupt, change, b } = await openPlans({ guard })
      await interrupt('INSERT INTO plans (id) VALUES (3)')
      await b.ask('INSERT INTO plans (id) VALUES (4)')
      await b.ask('UPDATE orders SET plan = 4')
      await change('INSERT INTO plans (id) VALUES (5)').catch((error) =>
        expect(error.message).toMatch(/would cascade to orders/),
      )
      expect(await countIn(b, 'orders')).toBe(4)
    },
  )

  it('SH-5: completes a deletion that was interrupted without the guard', async () => {
    const { interrupt, change, prices, expectEqualCopies } = await openPlans({ guard: false })
    await interrupt('DELETE FROM plans WHERE id = 1')
    await change('UPDATE plans SET price = 0')
    await expectEqualCopies()
    expect(await prices()).toEqual([])
  })

  it.runIf(engine === 'postgres')(
    'SH-4: a resharding writes no page that has missed a swap of keys',
    async () => {
      const { a, b } = await fixture.databases(['a', 'b'], plans, orders)
      const definition = {
        placement: byHash({ buckets: 1 }),
        tables: { orders: 'tenant' },
        broadcast: ['plans'],
      }
      await a.ask(`${twoPlans}; INSERT INTO orders VALUES (1, 1)`)
      const { node } = fixture.open({ ...definition, databases: { a } })
      await node.start().then(() => node.stop())
      const writer = fixture.open({ ...definition, databases: { a, b } })
      let phase = 'idle'
      const watched = intercepted(async (name, text, send) => {
        if (name === 'a' && phase === 'idle' && /format\('%L', "plan"\)/.test(text)) phase = 'read'
        if (name === 'b' && phase === 'read' && text.startsWith('BEGIN')) {
          phase = 'swapped'
          await writer.broadcast((tx) => inTurn(tx, swap))
        }
        return send()
      })
      const mover = fixture.open({
        ...definition,
        databases: { a: watched(a, 'a'), b: watched(b, 'b') },
      })
      const events = vi.spyOn(mover.node.observer, 'event')
      await mover.node.start()
      expect(await mover.resharding.run({ databases: ['b'] })).toEqual(committed)
      expect(await b.ask('SELECT price FROM orders JOIN plans ON id = plan')).toEqual([
        { price: 10 },
      ])
      const interruptions = events.mock.calls.filter(([name]) => name === 'reshardingInterrupted')
      expect(interruptions.map(([, { error }]) => String(error))).toEqual([
        expect.stringMatching(/a broadcast may have changed/),
      ])
    },
  )

  it('SH-4: repairs a copy whose old row differs, unless that would cascade', async () => {
    const { change, prices, expectEqualCopies, eventNames, a, b } = await openPlans()
    await b.ask("UPDATE plans SET note = 'by hand'")
    await expect(change('DELETE FROM plans WHERE id = 1')).rejects.toThrow(
      /would cascade to orders/,
    )
    await expect(change(...swap)).rejects.toThrow(/make the copies equal/)
    expect(await prices()).toEqual(atFirstPrice)
    expect(await countIn(a, 'plans WHERE id = 1 AND price = 10')).toBe(1)
    await change('UPDATE plans SET price = 21 WHERE id = 2')
    await expectEqualCopies()
    expect(eventNames()).toContain('shardCopyDiffered')
  })

  it('SH-4: without the row log, copies snapshots and refuses what they would hide', async () => {
    const { reopen, prices, expectEqualCopies, a, b } = await openPlans({ guard: false })
    for (const { ask } of [a, b]) await ask('DROP TABLE holdfast_shard_row')
    const databases = { a: { ...a, migrate: false }, b: { ...b, migrate: false } }
    const { change } = reopen({ databases })
    const reinsertion = ['DELETE FROM plans WHERE id = 1', 'INSERT INTO plans VALUES (1, 10, NULL)']
    for (const texts of [swap, swap.slice(0, 1), reinsertion])
      await expect(change(...texts)).rejects.toThrow(/without row events/)
    await change('INSERT INTO plans (id) VALUES (4)', 'UPDATE plans SET id = 3 WHERE id = 2')
    await change("UPDATE plans SET note = 'new' WHERE id IN (1, 3)")
    expect(await prices()).toEqual(atFirstPrice)
    await change('DELETE FROM plans WHERE id = 1')
    expect(await prices()).toEqual([])
    await expectEqualCopies()
  })

  it.runIf(engine === 'postgres')(
    'SH-4: leaves a stray row alone if row security hides what refers to it',
    async () => {
      const { reopen, a, b } = await openPlans({ guard: false })
      await a.ask('CREATE ROLE tenant LOGIN IN ROLE pg_read_all_data, pg_write_all_data')
      const databases = {}
      for (const [name, { url, ask }] of Object.entries({ a, b })) {
        await ask('ALTER TABLE orders ENABLE ROW LEVEL SECURITY')
        databases[name] = await connect(Object.assign(new URL(url), { username: 'tenant' }).href)
        fixture.defer(databases[name].close)
      }
      await b.ask('INSERT INTO plans (id) VALUES (7); UPDATE orders SET plan = 7')
      const { change, eventNames } = reopen({ databases })
      await change('INSERT INTO plans (id) VALUES (3)')
      expect([await countIn(b, 'plans'), await countIn(b, 'orders')]).toEqual([4, 4])
      expect(eventNames()).toContain('shardCopyDiffered')
    },
  )
}
