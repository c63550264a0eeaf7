/** Backups of real Postgres servers. Each restore starts a server, so most cases run only under `--all`. */
import { chownSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { lock } from '../../../../src/api/coordination.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  certificateAuthority,
  engineSuiteWith,
  postgresReplicated,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { holdfast } from '../../../../src/index.ts'
import { postgresOwner } from '../../../../src/testing/engines/postgres/postgres-data.ts'
import { freshFolder, poolOf, postgresLedger, totals, transfer } from './databases.ts'
import {
  backupProcess,
  defined,
  eventually,
  intercepted,
  isFull,
  windows,
  writer,
} from './fixture.ts'

const reuseLog = 'select pg_switch_wal(); checkpoint; '.repeat(3)
const slots = 'select slot_name from pg_replication_slots'
function ownedByPostgres(path: string): string {
  const { uid = -1, gid = -1 } = postgresOwner()
  chownSync(path, uid, gid)
  return path
}

it('a URL is not taken for the folder of a restore, and its password is not shown', async () => {
  const { nightly } = defined({ from: sqlite(join(freshFolder(), 'shop.db')) })
  await expect(
    nightly.restore({ into: 'postgres://app:hunter2@db.invalid/shop' }),
  ).rejects.toMatchObject({
    code: 'invalid-argument',
    message: 'into is a URL; expected a path, or postgres(url) for an empty database',
  })
})

engineSuiteWith(describe, { controlled: true })('postgres', 'backups of Postgres', () => {
  it.runIf(isFull)(
    'PI-2: a restore reaches the very moment in which the backup process was dead',
    async () => {
      const ledger = await postgresLedger()
      const writes = writer(ledger)
      const { node, nightly, folder } = defined(ledger)
      const moments: Date[] = []
      for (let kills = 10; kills > 0; kills -= 1) {
        const { kill } = backupProcess(ledger, folder)
        await nightly.wait()
        await kill()
        moments.push(await writes.moment())
        await ledger.run(reuseLog)
      }
      await node.start()
      await nightly.wait()
      await writes.stop()
      for (const at of moments) expect(await writes.expectRestored(nightly, at)).toEqual(at)
      expect(await windows(nightly)).toHaveLength(1)
    },
  )

  it('PI-1: the server keeps its log until the archive has confirmed it', async () => {
    const ledger = await postgresLedger()
    let isAway = false
    const to = intercepted((write) =>
      isAway ? Promise.reject(new UnavailableError('away')) : write(),
    )
    const first = defined(ledger, { to }, postgres(ledger.pool))
    await first.node.start()
    await first.seen('backupUnbounded')
    await first.nightly.wait()
    const writes = writer(ledger)
    isAway = true
    const at = await writes.moment()
    await writes.stop()
    await ledger.run(reuseLog)
    await first.seen('backupFailed', first.events.length + 3)
    await first.stop()
    await ledger.run(reuseLog)
    isAway = false
    const { node, nightly } = defined(ledger, { to }, postgres(ledger.pool))
    await node.start()
    await nightly.wait()
    await writes.expectRestored(nightly, at)
    const held = `${slots} where pg_current_wal_lsn() - restart_lsn > 1000000`
    expect((await ledger.pool.query(held)).rows).toEqual([])
  })

  it('the start refuses missing rights and tablespaces by name', async () => {
    const ledger = await postgresLedger()
    await ledger.run('create role clerk login')
    const clerk = defined({ from: postgres(poolOf(ledger.server, { user: 'clerk' })) })
    await expect(clerk.node.start()).rejects.toThrow('ALTER ROLE clerk REPLICATION; GRANT EXECUTE')
    await ledger.run(`create tablespace cold location '${ownedByPostgres(freshFolder())}'`)
    await expect(defined(ledger).node.start()).rejects.toThrow('backed up: cold;')
    expect((await ledger.pool.query(slots)).rows).toEqual([])
  })

  describe.runIf(isFull)('under --all', () => {
    it('PI-3: a paused process, two at once and a crash of the server leave one whole log', async () => {
      const ledger = await postgresLedger()
      const writes = writer(ledger)
      const { node, nightly, folder, archive } = defined(ledger)
      const { child, kill } = backupProcess(ledger, folder)
      await nightly.wait()
      child.kill('SIGSTOP')
      await node.start()
      await nightly.wait()
      child.kill('SIGCONT')
      for (let round = 0; round < 10; round += 1) await nightly.wait()
      const at = await writes.moment()
      await Promise.all([kill(), writes.stop()])
      await ledger.server.kill()
      await ledger.server.restart()
      await writes.expectRestored(nightly, await nightly.wait())
      await writes.expectRestored(nightly, at)
      const since = (await windows(nightly))[0]?.since ?? at
      rmSync(join(archive, '1-base/2'))
      const empty = freshFolder()
      await expect(nightly.restore({ into: join(empty, 'data'), at: since })).rejects.toThrow(
        /gap after .*1-base\/2 is missing/,
      )
      expect(readdirSync(empty)).toEqual([])
    })

    it('PI-6: generations join without a gap, and a kill during a base backup leaves no slot and no pieces', async () => {
      const ledger = await postgresLedger()
      const writes = writer(ledger)
      const { node, nightly, folder, seen, stop, archive } = defined(ledger, { everyMs: 1_000 })
      const { kill } = backupProcess(ledger, folder)
      await eventually('the base backup runs', () => readdirSync(archive).includes('1-base'))
      await kill()
      await node.start()
      await seen('backupVerified', 3)
      await writes.stop()
      const since = (await windows(nightly))[1]?.since ?? new Date(0)
      for (const at of [since, new Date(+since - 1)]) await writes.expectRestored(nightly, at)
      await eventually(
        'one slot is left',
        async () => (await ledger.pool.query(slots)).rowCount === 1,
      )
      await stop()
      const isComplete = readdirSync(join(archive, 'index')).some((name) =>
        name.startsWith('1.complete'),
      )
      // A kill between the folder and its first file leaves the empty folder.
      const pieces = readdirSync(archive).includes('1-base')
        ? readdirSync(join(archive, '1-base'))
        : []
      expect(pieces.length > 0, `pieces: ${pieces}`).toBe(isComplete)
    })

    it('PI-3: a new generation follows a failover without a gap, and a lost slot with one', async () => {
      await using group = await postgresReplicated({ synchronous: true })
      const ledger = await postgresLedger(group.primary)
      const old = defined(ledger)
      await old.node.start()
      await old.nightly.wait()
      await old.stop()
      const pool = poolOf(await group.failOver())
      const { node, nightly, seen } = defined({ from: postgres(pool) }, { to: files(old.folder) })
      await node.start()
      await seen('backupVerified')
      await eventually('the slot is dropped', () =>
        pool.query(`select pg_drop_replication_slot(slot_name) from pg_replication_slots`),
      )
      await seen('backupInterrupted')
      await pool.query(transfer(1))
      const into = join(freshFolder(), 'data')
      await nightly.restore({ into, at: await nightly.wait() })
      const request = `select timeline_id, count from pg_control_checkpoint(), (${totals}) totals`
      expect(await ledger.askRestored(into, request)).toEqual({ timeline_id: 3, count: 1 })
    })

    it('PI-5: into another server, with larger tokens; what cannot move is refused by name', async () => {
      const ledger = await postgresLedger()
      await using other = await postgresServer()
      const target = poolOf(other)
      const into = postgres(target)
      async function token(leases: typeof into): Promise<bigint> {
        await using node = holdfast({ namespace: 'bank', leases })
        return await lock(node, 'till', { ttlMs: 60_000 }).run('1', (held) => held.token)
      }
      await token(postgres(ledger.pool))
      const { node, nightly } = defined(ledger)
      await node.start()
      await ledger.run(transfer(1))
      const at = await nightly.wait()
      const lostToken = await token(postgres(ledger.pool))
      for (const [change = '', reason] of [
        ['create role clerk; alter table source owner to clerk', 'role "clerk" does not exist'],
        ['create table entry as select pg_current_xact_id()', 'stored in: public.entry'],
        [`alter database postgres set work_mem = '5MB'`, 'work_mem=5MB'],
        [`begin; delete from source; prepare transaction 'open-7'`, 'open-7'],
      ]) {
        await ledger.run(change)
        await expect(nightly.restore({ into, at: await nightly.wait() })).rejects.toThrow(reason)
      }
      await ledger.server.kill()
      await expect(nightly.restore({ into: sqlite('other.db') })).rejects.toThrow(
        'expected postgres',
      )
      await nightly.restore({ into, at })
      expect((await target.query(totals)).rows).toMatchObject([{ count: 1, paid: 1 }])
      expect(await token(into)).toBeGreaterThan(lostToken)
      await expect(nightly.restore({ into, at })).rejects.toThrow('expected an empty database')
    })

    it('PI-5: the role that owns the tables restores them into a database, without a superuser', async () => {
      const server = await postgresServer()
      onTestFinished(() => server.stop())
      for (const sql of [
        'role clerk login replication',
        'database shop owner clerk',
        'database copy owner clerk',
      ])
        await poolOf(server).query(`create ${sql}`)
      await poolOf(server, { database: 'shop' }).query(
        'grant execute on function pg_read_binary_file(text, bigint, bigint, boolean) to clerk',
      )
      const [shop, copy] = [
        poolOf(server, { user: 'clerk', database: 'shop' }),
        poolOf(server, { user: 'clerk', database: 'copy' }),
      ]
      await shop.query('create table sale as select 7 as id; grant select on sale to pg_monitor')
      const { node, nightly } = defined({ from: postgres(shop) })
      await node.start()
      await nightly.restore({ into: postgres(copy), at: await nightly.wait() })
      const found = await copy.query(
        `select id, has_table_privilege('pg_monitor', 'sale', 'select') as granted from sale`,
      )
      expect(found.rows).toEqual([{ id: 7, granted: true }])
    })

    it('works over TLS with a password and the least rights', async () => {
      const folder = freshFolder()
      const file = (name: string, text: unknown): string => {
        writeFileSync(join(folder, name), String(text), { mode: 0o600 })
        return ownedByPostgres(join(folder, name))
      }
      const { ca, cert, key } = certificateAuthority().issue(['127.0.0.1', 'localhost'])
      const rules = 'host all postgres all trust\nhostssl all,replication clerk all scram-sha-256\n'
      const settings = {
        ssl: 'on',
        ssl_cert_file: file('cert', cert),
        ssl_key_file: file('key', key),
        hba_file: file('hba', rules),
      }
      const ledger = await postgresLedger(await postgresServer({ settings }))
      await ledger.run(`create role clerk login replication password 'only for tests';
        grant execute on function pg_read_binary_file(text, bigint, bigint, boolean) to clerk;
        create unlogged table visit (id serial)`)
      const login = { user: 'clerk', password: () => 'only for tests', ssl: { ca: String(ca) } }
      const from = postgres(poolOf(ledger.server, login))
      const { node, seen } = defined({ from }, { unloggedTables: ['public.visit'] })
      await node.start()
      await seen('backupVerified')
    })
  })
})
