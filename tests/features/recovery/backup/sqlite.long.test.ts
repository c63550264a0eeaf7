/** Backups of real SQLite files, and what is the same on all engines: damage, retention, faults of the archive. */
import { copyFileSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { gzipSync } from 'node:zlib'
import { describe, expect, it } from 'vitest'
import { files } from '../../../../src/api/drivers/files.ts'
import { s3 } from '../../../../src/api/drivers/s3.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { engineSuiteWith, s3Server } from '../../../../src/api/testing/engines.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../../src/core/errors/errors.ts'
import { freshFolder, sqliteLedger, totals, transfer } from './databases.ts'
import {
  backupProcess,
  defined,
  eventually,
  intercepted,
  isFull,
  windows,
  writer,
} from './fixture.ts'

const filler = (rows: number): string => `create table if not exists filler (bytes);
  with recursive n (i) as (select 1 union all select i + 1 from n where i < ${rows})
  insert into filler select cast(printf('%.3900c', 'x') || random() as blob) from n`

/** A restore marks its file in the table that holds the database's id, so that page is blanked. */
function withoutMark(path: string): Buffer {
  const bytes = readFileSync(path)
  const database = new DatabaseSync(path, { readOnly: true })
  const { page, size } = database
    .prepare(`select rootpage as page, page_size as size from sqlite_master, pragma_page_size
      where name = 'holdfast_backup_source'`)
    .get()
  database.close()
  return bytes.fill(0, (page - 1) * size, page * size)
}

it('PI-2: every moment across three generations can be restored, while a writer never rests', async () => {
  const ledger = await sqliteLedger()
  const writes = writer(ledger)
  const { node, folder, seen, stop } = defined(ledger, { everyMs: 300 })
  const { nightly } = defined(ledger, { to: files(folder) })
  await node.start()
  const first = await nightly.wait()
  await seen('backupTaken', 3)
  const last = await nightly.wait()
  await Promise.all([writes.stop(), stop()])
  const count = isFull ? 200 : 10
  for (let step = 1; step <= count; step += 1) {
    await writes.expectRestored(nightly, new Date(+first + ((+last - +first) * step) / count))
  }
  for (const { since } of (await windows(nightly)).slice(1, 3)) {
    await writes.expectRestored(nightly, since)
    await writes.expectRestored(nightly, new Date(+since - 1))
  }
})

it.each([
  '',
  ...(isFull
    ? ['pragma page_size = 512', 'pragma page_size = 65536', 'pragma auto_vacuum = 1']
    : []),
])(
  'PI-1: large commits, rollbacks, checkpoints and VACUUM, also during the base backup, come back byte for byte. %s',
  async (pragmas) => {
    const ledger = await sqliteLedger(pragmas)
    await ledger.run(`${filler(4_500)}; pragma wal_checkpoint(truncate); pragma cache_size = 20`)
    const to = intercepted(async (write, key) => {
      if (key.endsWith('1-base/1'))
        await ledger.run('delete from filler where rowid % 7 > 0; vacuum')
      return write()
    })
    const { node, nightly, stop } = defined(ledger, { to })
    await node.start()
    await nightly.wait()
    await ledger.run(`begin; ${filler(300)}; rollback; ${filler(1_200)}; pragma user_version = 7`)
    for (let n = 1; n <= 100; n += 1) await ledger.run(`${transfer(n)}; pragma wal_checkpoint`)
    await ledger.run('delete from filler where rowid > 100; vacuum')
    await stop()
    const into = join(freshFolder(), 'restored.db')
    await defined({ from: sqlite('/lost/ledger.db') }, { to }).nightly.restore({
      into: sqlite(into),
    })
    await ledger.run('pragma wal_checkpoint(truncate)')
    expect(withoutMark(into).equals(withoutMark(ledger.address))).toBe(true)
  },
)

it('the write-ahead log begins again, although the backup always reads and a writer never rests', async () => {
  const ledger = await sqliteLedger('pragma page_size = 512; pragma journal_size_limit = 0')
  const writes = writer(ledger)
  const { node, nightly } = defined(ledger)
  await node.start()
  await nightly.wait()
  let largest = 0
  await eventually('the log shrinks', async () => {
    await ledger.run(`${filler(20)}; pragma wal_checkpoint`)
    const { size } = statSync(`${ledger.address}-wal`)
    largest = Math.max(largest, size)
    return size < largest
  })
  const written = await writes.moment()
  const at = await nightly.wait()
  await writes.stop()
  expect(+(await writes.expectRestored(nightly, at))).toBeGreaterThan(+written)
})

it('PI-1: after SIGKILL the moments before and after come back, and those between are a named gap', async () => {
  const ledger = await sqliteLedger()
  const writes = writer(ledger)
  const { node, nightly, folder, seen } = defined(ledger)
  const [covered, missed]: [Date[], Date[]] = [[], []]
  for (let kills = isFull ? 10 : 1; kills > 0; kills -= 1) {
    const { kill } = backupProcess(ledger, folder)
    covered.push(await nightly.wait())
    await kill()
    missed.push(await writes.moment())
  }
  await node.start()
  await seen('backupInterrupted')
  covered.push(await nightly.wait())
  await writes.stop()
  for (const at of covered) await writes.expectRestored(nightly, at)
  for (const at of missed) {
    const { code, details } = await nightly.verify({ at }).catch((error) => error)
    expect(code).toBe('corrupt-data')
    for (const edge of [details.after, details.before]) {
      await writes.expectRestored(nightly, new Date(edge))
    }
  }
})

it('PI-1: a damaged backup names its gap, leaves nothing behind, and restores up to the gap', async () => {
  const ledger = await sqliteLedger()
  const writes = writer(ledger)
  const { node, nightly: running, folder, archive, stop } = defined(ledger)
  await node.start()
  for (let round = 0; round < 2; round += 1) await running.wait()
  await Promise.all([writes.stop(), stop()])
  const { nightly } = defined(ledger, { to: files(folder) })
  const pieces = readdirSync(join(archive, '1-log')).length
  const damages = [
    (path: string) => rmSync(path),
    (path: string) => writeFileSync(path, readFileSync(path).subarray(0, -1)),
    (path: string) =>
      writeFileSync(
        path,
        readFileSync(path).map((byte, at, all) => (at === all.length - 6 ? ~byte : byte)),
      ),
    (path: string) => copyFileSync(join(archive, '1-log/1'), path),
  ]
  const empty = freshFolder()
  const failure = (at?: Date) =>
    nightly.restore({ into: join(empty, 'new.db'), ...(at && { at }) }).catch((error) => error)
  for (const name of ['1-base/1', `1-log/${pieces - 2}`, `1-log/${pieces}`]) {
    const path = join(archive, name)
    const intact = readFileSync(path)
    // Without its last piece a log just ends earlier.
    for (const damage of damages.slice(name === `1-log/${pieces}` ? 1 : 0)) {
      damage(path)
      const { code, message, details } = await failure()
      expect([code, readdirSync(empty)]).toEqual(['corrupt-data', []])
      expect(message).toContain(`gap after ${details.after}: ${path} is `)
      if (name.includes('log')) await writes.expectRestored(nightly, new Date(details.after))
      writeFileSync(path, intact)
    }
  }
  expect((await failure(new Date(0))).message).toContain('where the backup begins')
  expect((await failure(new Date(8e12))).message).toContain('where the backup ends')
  await expect(nightly.restore({ into: ledger.address })).rejects.toThrow('expected a new file')
  await expect(nightly.wait({ signal: AbortSignal.timeout(5) })).rejects.toMatchObject({
    code: 'cancelled',
  })
  writeFileSync(join(archive, '1-base/1'), gzipSync('{"format":3}\n'))
  expect((await failure()).code).toBe('format-too-new')
})

it('PI-1: uploads that fail, or lose their answers, lose and double nothing', async () => {
  const ledger = await sqliteLedger()
  const writes = writer(ledger)
  let faults = 0
  const to = intercepted(async (write, key) => {
    if (faults === 0 || !key.includes('-log/') || --faults % 3 === 0) return write()
    if (faults % 3 === 2) throw new UnavailableError('the archive is away')
    await write()
    throw new OutcomeUnknownError('the answer is lost')
  })
  const { node, nightly, seen } = defined(ledger, { to })
  await node.start()
  await nightly.wait()
  faults = 9
  await seen('backupFailed', 6)
  const at = await nightly.wait()
  await writes.stop()
  await writes.expectRestored(nightly, at)
  expect(await windows(nightly)).toHaveLength(1)
})

it('PI-6: old generations are deleted, but none once the drills find the database damaged', async () => {
  const ledger = await sqliteLedger()
  await ledger.run(`${transfer(1)}; create table rule (n check (n > 0))`)
  const { node, nightly, archive, events, seen } = defined(ledger, { everyMs: 100, retainMs: 0 })
  await node.start()
  await seen('backupExpired')
  expect([readdirSync(archive), readdirSync(join(archive, 'index'))].join()).not.toMatch(
    /\b1[-.][a-z]/,
  )
  await ledger.run('pragma ignore_check_constraints = on; insert into rule values (0)')
  await seen('backupFailed', 2)
  expect(events.find(({ step }) => step === 'drill')?.error).toContain('CHECK constraint failed')
  const [oldest] = await windows(nightly)
  const into = join(freshFolder(), 'restored.db')
  await nightly.restore({ into, at: oldest?.verified ?? new Date(0) })
  expect(await ledger.askRestored(into, totals)).toMatchObject({ count: 1 })
})

it.each([
  [':memory:', '', 'it is in memory'],
  ['', '', 'journal_mode is delete'],
  ['', 'pragma journal_mode = wal; pragma busy_timeout = 0', 'busy_timeout is 0'],
  ['', `attach ':memory:' as extra`, '"extra" is attached'],
])('the start refuses %s%s: %s', async (path, sql, reason) => {
  const own = new DatabaseSync(path || join(freshFolder(), 'own.db'))
  own.exec(sql)
  await expect(defined({ from: sqlite(own as never) }).node.start()).rejects.toThrow(reason)
  own.close()
})

engineSuiteWith(describe, { controlled: true })('s3', 'in S3', () => {
  it('PI-1, PI-6: a moment in which the bucket was dead comes back, and old generations go', async () => {
    await using server = await s3Server()
    const { s3Client } = await import('../../../drivers/s3/client.ts')
    const to = s3(s3Client(server.url), { bucket: 'holdfast' })
    const ledger = await sqliteLedger()
    const writes = writer(ledger)
    const { node, nightly, seen, stop } = defined(ledger, { to })
    await node.start()
    await seen('backupVerified')
    await server.kill()
    await seen('backupFailed')
    const at = await writes.moment()
    await writes.stop()
    await server.restart()
    await nightly.wait()
    await writes.expectRestored(nightly, at)
    await stop()

    const store = await to.objectStore()
    const key = 'holdfast/backups/bank/ledger/1-log/1'
    expect(await store.create(key, new Uint8Array(1))).toBe(false)
    const next = defined(ledger, { to, retainMs: 0 })
    await next.node.start()
    await next.seen('backupExpired')
    expect(await store.get(key)).toBeUndefined()
    await next.stop()
  })
})

it('PI-1: a copy of the file cannot take over an idle archive, and a restored file can', async () => {
  const [path, copied, into] = ['own', 'copy', 'restored'].map((name) => join(freshFolder(), name))
  using own = new DatabaseSync(path)
  own.exec('PRAGMA journal_mode = WAL; CREATE TABLE orders (id)')
  const original = defined({ from: sqlite(path) })
  await original.node.start()
  await original.nightly.restore({ into, at: await original.nightly.wait() })
  await original.stop()
  own.exec('PRAGMA wal_checkpoint(TRUNCATE)')
  copyFileSync(path, copied)
  const on = (file: string) => defined({ from: sqlite(file) }, { to: files(original.folder) })
  await expect(on(copied).node.start()).rejects.toThrow('is a copy of that file')
  const restored = on(into)
  await restored.node.start()
  await restored.seen('backupTaken')
})
