/** Backups that would expose data or endanger their server do not start. */
import { join } from 'node:path'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { backup } from '../../../../src/api/data.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { freshFolder, postgresLedger, sqliteLedger } from './databases.ts'
import { defined, eventually } from './fixture.ts'

it('a node with secrets writes a readable archive only on request', async () => {
  const { from } = await sqliteLedger()
  function start(secret?: string): Promise<unknown> {
    const folder = freshFolder()
    const otherwise = sqlite(join(folder, 'node.db'))
    const node = holdfast({ namespace: 'bank', otherwise, secrets: ['s'.repeat(32)], observe: [] })
    onTestFinished(() => node.stop())
    backup(node, 'ledger', { from, to: files(folder), everyMs: 60_000, retainMs: 0, secret })
    return node.start()
  }
  await expect(start()).rejects.toThrow('give it a secret of its own')
  await start('unencrypted')
})

engineSuiteWith(describe, { controlled: true })('postgres', 'a backup in production', () => {
  it('needs a limit for its slot, but starts on a later server without one', async () => {
    vi.stubEnv('NODE_ENV', 'production')
    onTestFinished(() => void vi.unstubAllEnvs())
    const ledger = await postgresLedger()
    async function setLimit(limit: string): Promise<void> {
      await ledger.run(`alter system set max_slot_wal_keep_size = '${limit}'`)
      await ledger.run('select pg_reload_conf()')
      const show = 'select current_setting($1) as value'
      const read = () => ledger.pool.query(show, ['max_slot_wal_keep_size'])
      await eventually('it applies', async () => (await read()).rows[0].value === limit)
    }
    await expect(defined(ledger).node.start()).rejects.toThrow('max_slot_wal_keep_size is not set')
    expect((await ledger.pool.query('select from pg_replication_slots')).rowCount).toBe(0)

    await setLimit('1GB')
    const first = defined(ledger)
    await first.node.start()
    await first.nightly.wait()
    await first.stop()
    await setLimit('-1')
    const to = files(first.folder)
    const later = defined(ledger, { to, everyMs: 100 })
    await later.node.start()
    await later.seen('backupUnbounded')
    await later.seen('backupTaken')
    await later.stop()
    await defined(ledger, { to }).node.start()
  })
})
