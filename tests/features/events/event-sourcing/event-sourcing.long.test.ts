/**
 * Aggregates and projections on real databases: commits out of order, rebuilds under load, kills and pauses.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as passMs } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { outcomeOf } from '../../../../src/core/errors/errors.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { Database } from '../../../../src/core/ports/transaction.ts'
import type { SyncSqlite } from '../../../../src/core/runtime/sqlite/sqlite.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { childProcess, eventually, isFull, ownPostgres } from '../../../drivers/postgres/fixture.ts'
import { addToBalance, bank, book } from '../../../scenarios/event-sourcing/bank.sim.ts'

const program = new URL('projector.live-child.mjs', import.meta.url)
const totals =
  'SELECT CAST(sum(cents) AS INT) AS cents, CAST(sum(wrong) AS INT) AS wrong FROM balance'
const times = (length: number, work: (index: number) => Promise<unknown>) =>
  Promise.all(Array.from({ length }, (_, index) => work(index)))

function open<Tx>(
  database: Driver<'database'> & Database<Tx>,
  otherwise: Driver<never> = database,
  apply = addToBalance,
) {
  const node = holdfast({ namespace: 'bank', database, otherwise, observe: [] })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  const { accounts, balances } = bank(node, database, { apply, ttlMs: 3_000 })
  async function deposit(key: string, id: string = crypto.randomUUID()): Promise<string> {
    try {
      const end = await accounts.run(key, book(1), { id })
      return 'position' in end ? end.position : ''
    } catch (error) {
      if (outcomeOf(error) === 'invalid' || node.signal.aborted) throw error
      return passMs(50).then(() => deposit(key, id))
    }
  }
  const shown = (position: string) => balances.wait(position, { timeoutMs: 100_000 })
  return { node, balances, deposit, shown }
}

/** @returns how many deposits it has made. */
async function killProjectors(url: string, { deposit }: ReturnType<typeof open>): Promise<number> {
  // Every second kill hits a follower, and after five crashes in a row a projection pauses for growing times.
  const kills = isFull ? 8 : 2
  for (let round = 0; round < kills; round++) {
    await times(20, (index) => deposit(`key-${index % 5}`))
    await childProcess(program, url, 'SIGKILL', round % 2 ? 'rebuild' : 'follow').said(/struck/)
  }
  return kills * 20
}

test('CQ-2, CQ-3: on SQLite, projectors and rebuilds are killed inside their transactions', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-events-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const file = join(folder, 'bank.db')
  const connection = new DatabaseSync(file, { timeout: 60_000 })
  connection.exec('PRAGMA journal_mode = WAL')
  const here = open(sqlite(connection as unknown as SyncSqlite), sqlite(`${file}.leases`))
  const cents = (await killProjectors(file, here)) + 1
  await here.node.start()
  await here.shown(await here.deposit('ann'))
  expect(connection.prepare(totals).all()).toEqual([{ cents, wrong: 0 }])
  await here.balances.rebuild()
  expect(connection.prepare(totals).all()).toEqual([{ cents, wrong: 0 }])
})

engineSuiteWith(describe, { controlled: true })('postgres', 'event sourcing on Postgres', () => {
  const beforeCommit = (body: string) => `
    CREATE FUNCTION late() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${body}; RETURN NULL; END $$;
    CREATE TRIGGER late AFTER INSERT ON holdfast_event FOR EACH ROW EXECUTE FUNCTION late()`

  test('CQ-2, OB-2: a command that commits after a later one is not passed over, and holds up nobody', async () => {
    const { pool, ask } = await ownPostgres()
    const literal: typeof addToBalance = (tx, booking, key) =>
      addToBalance(tx, booking, key, { balance: 'balance' })
    const { node, balances, deposit, shown } = open(postgres(pool), undefined, literal)
    await node.start()
    await ask(beforeCommit(`PERFORM pg_advisory_xact_lock(7) WHERE NEW.key = 'slow'`))
    const gate = await pool.connect()
    await gate.query('SELECT pg_advisory_lock(7)')
    const slow = deposit('slow')
    await eventually(() =>
      ask('SELECT 1 FROM pg_locks WHERE objid = 7 AND NOT granted'),
    ).not.toEqual([])
    const fast = await deposit('fast')
    await shown(fast)
    gate.release(true)
    await shown(await slow)
    expect(
      await ask(`SELECT 1 FROM holdfast_event WHERE seq > ${fast}`),
      'a plain cursor misses it',
    ).toEqual([])
    await expect(balances.rebuild()).rejects.toThrow('wrote a live table')
    expect(await ask(totals)).toEqual([{ cents: 2, wrong: 0 }])
  })

  test('CQ-1, CQ-3, CQ-4: two nodes write the same keys while both rebuild; then the server is killed', async () => {
    const { server, pool, ask } = await ownPostgres()
    const [one, other] = [open(postgres(pool)), open(postgres(pool))]
    await Promise.all([one.node.start(), other.node.start()])
    await ask(beforeCommit('PERFORM pg_sleep(0.02) WHERE NEW.seq % 10 = 0'))
    let cents = 0
    async function loadDuring(work: () => Promise<unknown>, isReading: boolean): Promise<void> {
      const untilCents = cents + (isFull ? 2_500 : 150)
      let isOver = false
      const load = times(8, async (lane) => {
        const { deposit, shown } = lane % 2 ? one : other
        while (!isOver || cents < untilCents) {
          const position = await deposit(`key-${cents++ % 5}`)
          await shown(position) // so the writers cannot outrun a projector
          if (!isReading) continue
          const own = `SELECT wrong FROM holdfast_event JOIN balance USING (key)
            WHERE seq = ${position} AND number >= revision`
          expect(await ask(own)).toEqual([{ wrong: 0 }])
        }
      })
      await eventually(() => cents).toBeGreaterThan(untilCents - 100)
      await work()
      isOver = true
      await load
      await eventually(() => ask(totals)).toEqual([{ cents, wrong: 0 }])
    }
    const rebuilds = () => Promise.all([one.balances.rebuild(), other.balances.rebuild()])
    await loadDuring(() => rebuilds().then(rebuilds), true)
    await loadDuring(() => server.kill().then(server.restart), false)
    const order = 'SELECT max(position)::int AS last, count(*)::int FROM holdfast_event_order'
    expect(await ask(order)).toEqual([{ last: cents, count: cents }])
  })

  test('CQ-2, CQ-6: projectors are killed, and one is paused while it has the checkpoint locked', async () => {
    const { server, pool, ask } = await ownPostgres()
    const here = open(postgres(pool))
    const cents = (await killProjectors(server.url, here)) + 2
    const paused = childProcess(program, server.url, 'SIGSTOP')
    await paused.said(/struck/)
    await here.node.start()
    await here.shown(await here.deposit('ann'))
    paused.child.kill('SIGCONT')
    await paused.said(/leaseLost/)
    await here.shown(await here.deposit('ann'))
    expect(await ask(totals)).toEqual([{ cents, wrong: 0 }])
    await here.balances.rebuild()
    expect(await ask(totals)).toEqual([{ cents, wrong: 0 }])
  })
})
