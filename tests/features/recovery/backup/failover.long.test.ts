/** Every way in which a server stops being the primary: a backup follows the new one, or stops vouching. */
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { replication } from '../../../../src/api/data.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import {
  engineSuiteWith,
  postgresGroup,
  postgresReplicated,
} from '../../../../src/api/testing/engines.ts'
import { freePort } from '../../../../src/testing/engines/ports.ts'
import { startPostgres } from '../../../../src/testing/engines/postgres/postgres-server.ts'
import { freshFolder, poolOf, postgresLedger, totals, transfer } from './databases.ts'
import { defined, eventually, windows } from './fixture.ts'
import { replicatedShop, urlOf } from './replicated.ts'

const timing = { logEveryMs: 250 }
const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('postgres', 'a backup of a replicated database', () => {
  it.each([
    ['replication', ['switch', 'kill', 'pause', 'switch']],
    ['hosts', ['switch', 'kill']],
  ] as const)(
    'PI-3: from %s, restores equal the primary after each of %j',
    async (source, changes) => {
      const shop = await replicatedShop(3, { confirmedBy: 1, ttlMs: 6_000 }, source)
      const { database, nightly, server } = shop
      await shop.node.start()
      await shop.moreOrders()
      const moments = [await nightly.wait()]
      for (const change of changes) {
        const former = database.current().primary
        if (change === 'switch') await database.switchTo(former === 'a' ? 'b' : 'a')
        else await server(former)[change]()
        await eventually('the primary moves', () => database.current().primary !== former)
        // The former primary comes back with its slot, and is writable until it is fenced.
        if (change === 'kill') await server(former).restart()
        await shop.moreOrders()
        const calledMs = Date.now()
        moments.push(new Date(calledMs))
        const at = await nightly.wait()
        expect(+at).toBeGreaterThanOrEqual(calledMs)
        moments.push(at)
        const primary = server(database.current().primary)
        await shop.group.rewind(server(former), primary)
        const confirming = `select from pg_stat_replication where sync_state = 'quorum'`
        const pool = poolOf(primary)
        await eventually('both confirm', async () => (await pool.query(confirming)).rowCount === 2)
      }
      await shop.stopWriting()
      await shop.node.stop({ drainMs: 100_000 })
      const reader = shop.reader()
      for (const at of moments) await shop.expectRestored(at, reader)
      const latest = await shop.expectRestored(undefined, reader)
      expect(latest.rows).toEqual(latest.liveRows)
      expect(shop.events('backupInterrupted')).toEqual([])
    },
    600_000,
  )

  it('a restored primary can lead a new group under its old name', async () => {
    const shop = await replicatedShop(2, { confirmedBy: 0, ttlMs: 3_000 })
    await shop.node.start()
    await shop.moreOrders()
    const { pool } = await shop.expectRestored(await shop.nightly.wait())
    await shop.stopWriting()
    await shop.node.stop()
    await shop.server('a').kill()
    const servers = { a: postgres(pool), b: postgres(poolOf(shop.server('b'))) }
    const { node } = defined({ from: servers.a })
    const database = replication(node, 'orders', { servers, confirmedBy: 0, ttlMs: 6_000 })
    await database.transaction((tx) => tx.query('insert into orders values (0)'))
    expect(database.current().primary).toBe('a')
  })
})

engineSuite('postgres', 'a backup of a server that another tool replaces', () => {
  it('PI-3: a URL of several hosts leaves a primary that still takes writes, which cannot take the archive back', async () => {
    const group = await postgresGroup(2)
    onTestFinished(() => group.stop())
    const [former, promoted] = group.servers as [never, never]
    const ledger = await postgresLedger(former)
    const following = defined({ from: postgres(urlOf(group.servers)) }, timing)
    await following.node.start()
    await following.nightly.wait()
    await poolOf(promoted).query('select pg_promote()')
    await poolOf(promoted).query(transfer(1))
    const into = join(freshFolder(), 'data')
    await following.nightly.restore({ into, at: await following.nightly.wait() })
    expect(await ledger.askRestored(into, totals)).toMatchObject({ count: 1 })
    await following.seen('backupTaken', 2)
    await following.stop()

    const to = files(following.folder)
    const stale = defined(ledger, { ...timing, to, retainMs: 0 })
    await stale.node.start()
    const refusal = await stale.nightly.wait().catch((error) => error)
    expect(refusal.message).toContain('this server is a former primary')
    await expect(stale.nightly.verify()).rejects.toThrow('this server is a former primary')
    await stale.seen('backupFailed')
    expect(await windows(stale.nightly)).toHaveLength(2)
    await stale.stop()

    const chosen = defined(ledger, { ...timing, to, replaces: refusal.details.owner })
    await chosen.node.start()
    await chosen.nightly.wait()
    expect(await windows(chosen.nightly)).toHaveLength(3)
  })

  it('PI-3: a server that was restored to an older timeline takes the archive over', async () => {
    await using group = await postgresReplicated()
    const first = defined(await postgresLedger(group.primary), timing)
    await first.node.start()
    const into = join(freshFolder(), 'data')
    const at = await first.nightly.wait()
    await first.stop()
    const to = files(first.folder)
    const second = defined({ from: postgres(poolOf(await group.failOver())) }, { ...timing, to })
    await second.node.start()
    await second.nightly.restore({ into, at: await second.nightly.wait() })
    await second.seen('backupTaken')
    await second.stop()
    const { nightly } = defined({ from: postgres(poolOf(group.standby)) }, { to })
    const earlier = join(freshFolder(), 'data')
    await nightly.restore({ into: earlier, at })
    // Their timelines are 3 and 2.
    for (const data of [into, earlier]) {
      await using restored = await startPostgres(await freePort(), data)
      const next = defined({ from: postgres(poolOf(restored)) }, { ...timing, to })
      await next.node.start()
      await next.nightly.wait()
      await next.stop()
    }
    expect(await windows(nightly)).toHaveLength(4)
  })

  it.each(['postgres', 'clerk'])(
    'PI-3: the log of a primary whose synchronous standby was promoted ends, as the role %s',
    async (user) => {
      await using group = await postgresReplicated({ synchronous: true })
      await poolOf(group.primary).query(`create role clerk login replication;
        grant execute on function pg_read_binary_file(text, bigint, bigint, boolean) to clerk`)
      const { node, nightly, events, stop } = defined(
        { from: postgres(poolOf(group.primary, { user })) },
        timing,
      )
      await node.start()
      await nightly.wait()
      await poolOf(group.standby).query('select pg_promote()')
      const isReported = () => JSON.stringify(events).includes('may have been deposed: 0 of the 1')
      await eventually('it is reported', isReported)
      const before = await windows(nightly)
      await expect(nightly.wait({ signal: AbortSignal.timeout(3_000) })).rejects.toMatchObject({
        outcome: 'not-applied',
      })
      expect((await windows(nightly))[0]?.until).toEqual(before[0]?.until)
      await stop()
    },
  )

  it.each([
    ['system', 'postgres'],
    ['database postgres', 'postgres'],
    ['system', 'reader'],
  ])(
    'PI-3: a fence by ALTER %s stops the log until it is lifted, as the role %s',
    async (scope, user) => {
      const ledger = await postgresLedger()
      await ledger.run(`create role reader login superuser;
      alter role reader set default_transaction_read_only = on`)
      const admin = poolOf(ledger.server, { options: '-c default_transaction_read_only=off' })
      async function alter(change: string): Promise<void> {
        await admin.query(`alter ${scope} ${change}`)
        await admin.query('select pg_reload_conf()')
      }
      const from = postgres(poolOf(ledger.server, { user }))
      const first = defined({ from }, timing)
      await first.node.start()
      await first.nightly.wait()
      await alter('set default_transaction_read_only = on')
      await first.seen('backupFailed')
      const fenced = {
        code: 'unavailable',
        message: expect.stringContaining('the server is fenced'),
      }
      await expect(first.nightly.wait()).rejects.toMatchObject(fenced)
      await expect(first.nightly.verify()).rejects.toMatchObject(fenced)
      expect(first.lagsMs.at(-1)).toBeGreaterThan(2_000)
      await first.stop()

      const { node, nightly, seen } = defined({ from }, { ...timing, to: files(first.folder) })
      await node.start()
      await seen('backupFailed')
      await alter('reset default_transaction_read_only')
      await nightly.wait()
      expect(await windows(nightly)).toHaveLength(1)
    },
  )
})
