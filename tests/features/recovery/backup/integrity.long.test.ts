/** What keeps a restore from returning the wrong data: the identity of the source, exact moments, encryption, comparison. */
import { readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import { gunzipSync, gzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import type { Backup, BackupOptions } from '../../../../src/api/data.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { freePort } from '../../../../src/testing/engines/ports.ts'
import { startPostgres } from '../../../../src/testing/engines/postgres/postgres-server.ts'
import {
  freshFolder,
  type Ledger,
  poolOf,
  postgresLedger,
  sqliteLedger,
  totals,
  transfer,
} from './databases.ts'
import { defined, eventually, windows, writer } from './fixture.ts'

const [older, newer] = ['a', 'b'].map((letter) => letter.repeat(32)) as [string, string]
const fresh = (): string => join(freshFolder(), 'restored')
const objectsIn = (folder: string): string[] =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .map((name) => join(folder, name))
    .filter((path) => statSync(path).isFile())

async function started(ledger: Pick<Ledger, 'from'>, options: Partial<BackupOptions> = {}) {
  const made = defined(ledger, options)
  await made.node.start()
  await made.nightly.wait()
  return made
}

async function countIn(ledger: Ledger, nightly: Backup, at?: Date): Promise<unknown> {
  const into = fresh()
  await nightly.restore({ into, ...(at && { at }) })
  return (await ledger.askRestored(into, totals))?.count
}

function onEachEngine(open: () => Promise<Ledger>): void {
  it('PI-1: another database is refused, also after the first is lost, until it replaces it', async () => {
    const [production, empty] = [await open(), await open()]
    await production.run(`${transfer(1)}; create table more as select * from transfer`)
    const { folder, stop, nightly } = await started(production)
    const to = files(folder)
    await expect(defined(empty, { to }).nightly.wait()).rejects.toThrow('its own backup name')
    const at = await nightly.wait()
    await stop()
    const { code, details } = await defined(empty, { to })
      .node.start()
      .catch((error) => error)
    expect(code).toBe('configuration')
    const reader = defined(production, { to }).nightly
    expect(await countIn(production, reader)).toBe(1)

    await started(empty, { to, replaces: details.owner })
    expect((await windows(reader)).map(({ source }) => source)).toEqual([
      details.owner,
      details.source,
    ])
    expect([await countIn(empty, reader), await countIn(empty, reader, at)]).toEqual([0, 1])
    await expect(defined(production, { to }).nightly.wait()).rejects.toThrow('its own backup name')
  })

  it('PI-1: verify() compares the rows while a writer never rests', async () => {
    const ledger = await open()
    await ledger.run(
      'create table "odd ""name" (t text primary key); insert into "odd ""name" values (\'x\')',
    )
    const writes = writer(ledger)
    const { nightly } = await started(ledger)
    for (let round = 0; round < 3; round += 1) {
      await writes.moment()
      expect((await nightly.verify()).compared?.rows).toBeGreaterThan(20)
    }
    await writes.stop()
    const { compared } = await nightly.verify({ compare: true })
    expect(compared).toMatchObject({ incomplete: [] })
    expect(compared?.tables).toBeGreaterThanOrEqual(4)
  })
}

describe('on SQLite', () => {
  onEachEngine(sqliteLedger)

  it('PI-1: of two databases that start together on an empty archive, one is refused', async () => {
    const to = files(freshFolder())
    const both = [await sqliteLedger(), await sqliteLedger()]
    const results = await Promise.allSettled(both.map((ledger) => started(ledger, { to })))
    expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
  })

  it('PI-1: a restored copy is refused while the original is archived, and goes on after it', async () => {
    const ledger = await sqliteLedger()
    const original = await started(ledger)
    const into = fresh()
    await original.nightly.restore({ into })
    const copy = defined({ from: sqlite(into) }, { to: files(original.folder) })
    await copy.node.start()
    await expect(copy.nightly.wait()).rejects.toThrow('is a copy or a successor')
    await copy.seen('backupFailed')
    expect(await windows(copy.nightly)).toHaveLength(1)
    await original.stop()
    await copy.seen('backupTaken')
    await copy.nightly.wait()
  })

  it.each([
    ['its manifest', /index\/2\.complete/],
    ['its whole index', /index\/2\./],
    ['all its objects', /index\/2\.|\/2-/],
  ])('PI-1: a restore does not fall back when the newest generation lost %s', async (_, lost) => {
    const ledger = await sqliteLedger()
    const first = await started(ledger)
    const early = await first.nightly.wait()
    await first.stop()
    await ledger.run(transfer(1))
    const second = await started(ledger, { to: files(first.folder) })
    const late = await second.nightly.wait()
    await second.stop()
    for (const path of objectsIn(first.archive)) if (lost.test(path)) rmSync(path)
    const { nightly } = defined(ledger, { to: files(first.folder) })
    for (const at of [undefined, late]) {
      await expect(countIn(ledger, nightly, at)).rejects.toThrow(
        'manifest of generation 2 is missing',
      )
    }
    expect(await countIn(ledger, nightly, early)).toBe(0)
    await started(ledger, { to: files(first.folder) })
    expect(await countIn(ledger, nightly)).toBe(1)
  })

  it('SC-3: an encrypted archive shows no data, detects forgery, and survives a rotation', async () => {
    const ledger = await sqliteLedger()
    await ledger.run(`${transfer(7)}; pragma wal_checkpoint(truncate)`)
    const plain = await started(ledger)
    const [to, moments] = [files(plain.folder), [await plain.nightly.wait()]]
    await plain.stop()
    await expect(defined(ledger, { to, secret: older }).node.start()).rejects.toThrow(
      "'unencrypted'",
    )
    for (const secret of [
      [older, 'unencrypted'],
      [newer, older, 'unencrypted'],
    ]) {
      await ledger.run(transfer(moments.length))
      const { nightly, stop } = await started(ledger, { to, secret })
      await eventually(
        'a new generation',
        async () => (await windows(nightly)).length > moments.length,
      )
      moments.push(await nightly.wait())
      await stop()
    }
    const shows = (path: string) => gunzipSync(readFileSync(path)).includes('7'.repeat(100))
    expect([1, 2, 3].map((number) => shows(join(plain.archive, `${number}-base/1`)))).toEqual([
      true,
      false,
      false,
    ])

    const reader = (...secret: string[]) => defined(ledger, { to, secret }).nightly
    const all = reader(newer, older, 'unencrypted')
    expect(await Promise.all(moments.map((at) => countIn(ledger, all, at)))).toEqual([1, 2, 3])
    expect((await windows(all)).map((one) => one.needsOlderSecret)).toEqual([true, true, false])
    expect(await countIn(ledger, reader(newer))).toBe(3)
    await expect(countIn(ledger, reader(newer), moments[1])).rejects.toThrow(
      'is encrypted with key',
    )
    await expect(defined(ledger, { to }).node.start()).rejects.toThrow('is encrypted with key')

    const path = join(plain.archive, '3-base/1')
    const forged = gunzipSync(readFileSync(path))
    forged.writeUInt8(forged.readUInt8(forged.length - 99) ^ 1, forged.length - 99)
    writeFileSync(path, gzipSync(forged))
    await expect(countIn(ledger, all)).rejects.toMatchObject({ code: 'corrupt-data' })
  })

  it('PI-1: verify() finds a well-formed archive whose rows are wrong', async () => {
    const ledger = await sqliteLedger()
    await ledger.run(`${transfer(7)}; pragma wal_checkpoint(truncate)`)
    const { nightly, archive, stop, folder } = await started(ledger)
    const path = join(archive, '1-base/1')
    const base = gunzipSync(readFileSync(path))
    base.write('8', base.indexOf('7'.repeat(100)))
    writeFileSync(path, gzipSync(base))
    await expect(nightly.verify()).rejects.toMatchObject({ details: { tables: ['transfer'] } })
    await stop()
    const offline = defined(ledger, { to: files(folder) }).nightly
    expect((await offline.verify()).compared).toBeUndefined()
    await expect(offline.verify({ compare: true })).rejects.toThrow('no process is archiving')
  })

  it("PI-1: the user's own checkpoints truncate the log, and the backup loses nothing", async () => {
    const ledger = await sqliteLedger()
    const { nightly } = await started(ledger)
    using own = new DatabaseSync(ledger.address)
    own.exec('pragma busy_timeout = 20000')
    for (let n = 1; n <= 100; n += 1) {
      own.exec(transfer(n))
      expect(own.prepare('pragma wal_checkpoint(truncate)').get()).toMatchObject({
        busy: 0,
        log: 0,
      })
    }
    expect(await countIn(ledger, nightly, await nightly.wait())).toBe(100)
    expect(await windows(nightly)).toHaveLength(1)
  })
})

engineSuiteWith(describe, { controlled: true })('postgres', 'on Postgres', () => {
  onEachEngine(postgresLedger)

  it('PI-2: a restore to just before DROP DATABASE has the database, and earlier prepared transactions', async () => {
    const ledger = await postgresLedger()
    await ledger.run('create database shop')
    const first = await started(ledger)
    await first.stop()
    await ledger.run(`begin; delete from source; prepare transaction 'open'`)
    await sleep(5)
    const at = new Date()
    await sleep(5)
    await ledger.run('drop database shop')
    await ledger.run(`rollback prepared 'open'`)
    const { nightly } = await started(ledger, { to: files(first.folder) })
    const into = fresh()
    await nightly.restore({ into, at })
    await using restored = await startPostgres(await freePort(), into)
    const { rows } = await poolOf(restored, { database: 'shop' }).query(
      'select gid from pg_prepared_xacts',
    )
    expect(rows).toEqual([{ gid: 'open' }])
  })

  it('PI-1: a restored copy is refused while the original is archived', async () => {
    const ledger = await postgresLedger()
    const original = await started(ledger, { secret: older })
    const into = fresh()
    await original.nightly.restore({ into })
    await using restored = await startPostgres(await freePort(), into)
    const copy = defined(
      { from: postgres(poolOf(restored)) },
      { to: files(original.folder), secret: older },
    )
    await copy.node.start()
    await copy.seen('backupFailed')
    await expect(copy.nightly.wait()).rejects.toThrow('is a copy or a successor')
    await original.stop()
    await copy.seen('backupTaken')
    await copy.stop()
  })

  it('PI-1: verify() finds rows that changed without a record in the log', async () => {
    const ledger = await postgresLedger()
    await ledger.run(transfer(7))
    const { nightly } = await started(ledger)
    const { rows } = await ledger.pool.query(
      `select current_setting('data_directory') || '/' || pg_relation_filepath('transfer') as path`,
    )
    await ledger.server.kill()
    const page = readFileSync(rows[0].path)
    page.write('8', page.indexOf('7'.repeat(100)))
    writeFileSync(rows[0].path, page)
    await ledger.server.restart()
    await nightly.wait()
    await expect(nightly.verify()).rejects.toMatchObject({
      details: { tables: ['public.transfer'] },
    })
  })
})
