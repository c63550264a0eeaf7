/** A restored Postgres folder starts, and takes over the archive. */
import { execFile } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, it, onTestFinished } from 'vitest'
import { files } from '../../../../src/api/drivers/files.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import { findProgramFolder } from '../../../../src/drivers/postgres/backup/programs.ts'
import { freePort } from '../../../../src/testing/engines/ports.ts'
import { postgresOwner } from '../../../../src/testing/engines/postgres/postgres-data.ts'
import { startPostgres } from '../../../../src/testing/engines/postgres/postgres-server.ts'
import { freshFolder, poolOf, postgresLedger } from './databases.ts'
import { defined, windows } from './fixture.ts'

const run = promisify(execFile)
const timing = { logEveryMs: 250 }

engineSuiteWith(describe, { controlled: true })('postgres', 'a restored folder', () => {
  it('PI-3: a second restore takes over the archive; the first and a stale copy do not', async () => {
    const original = defined(await postgresLedger(), timing)
    await original.node.start()
    const [first, second, stale] = [1, 2, 3].map(() => join(freshFolder(), 'data'))
    const at = await original.nightly.wait()
    for (const into of [first, second]) await original.nightly.restore({ into, at })
    await original.stop()
    await run('cp', ['-a', second, stale])

    async function backUp(folder: string, sql = ''): Promise<number> {
      const server = await startPostgres(await freePort(), folder)
      onTestFinished(() => server.stop())
      const pool = poolOf(server)
      await pool.query(sql)
      const to = files(original.folder)
      const { node, nightly, stop } = defined({ from: postgres(pool) }, { ...timing, to })
      try {
        await node.start()
        await nightly.wait()
        return (await windows(nightly)).length
      } finally {
        await stop()
        await server.kill() // `stop` would delete the folder.
      }
    }
    expect(await backUp(first, 'select pg_switch_wal()')).toBe(2)
    expect(await backUp(second)).toBe(3)
    await expect(backUp(first)).rejects.toThrow('this server is a former primary')
    await expect(backUp(stale)).rejects.toThrow('has its id but not its latest commits')
  }, 600_000)

  it('starts without the configuration files of its source, for local clients with a password', async () => {
    const settings = { max_connections: '123', max_prepared_transactions: '7' }
    const ledger = await postgresLedger(await postgresServer({ settings }))
    await ledger.run(`alter role postgres password 'only for tests'`)
    await ledger.run(`begin; delete from source; prepare transaction 'open'`)
    const { rows } = await ledger.pool.query(`select current_setting('data_directory') as data,
      (current_setting('server_version_num')::int / 10000)::text as version`)
    const names = ['postgresql.conf', 'pg_hba.conf', 'pg_ident.conf']
    for (const name of names) rmSync(join(rows[0].data, name))
    const { node, nightly, events, stop } = defined(ledger, timing)
    await node.start()
    const into = join(freshFolder(), 'data')
    await nightly.restore({ into, at: await nightly.wait() })
    await stop()
    expect(events.filter(({ event }) => event === 'backupConfigMissing')).toMatchObject([
      { files: names.join(', ') },
    ])

    const pgCtl = join(await findProgramFolder(rows[0].version), 'pg_ctl')
    const control = (...args: string[]) =>
      run(pgCtl, ['-w', '-D', into, ...args], { ...postgresOwner(), cwd: '/' })
    const address = { ...ledger.server, port: await freePort() }
    await control('-l', join(into, 'log'), '-o', `-p ${address.port} -k ''`, 'start')
    try {
      await expect(poolOf(address, { password: 'wrong' }).query('')).rejects.toThrow('password')
      const found = await poolOf(address, { password: 'only for tests' }).query(
        `select current_setting('max_connections') as connections, current_setting('listen_addresses') as listens,
          (select gid from pg_prepared_xacts), (select array_agg(distinct address) from pg_hba_file_rules where type <> 'local') as clients`,
      )
      expect(found.rows).toEqual([
        { connections: '123', listens: 'localhost', gid: 'open', clients: ['127.0.0.1', '::1'] },
      ])
    } finally {
      await control('-m', 'immediate', 'stop')
    }
  }, 600_000)
})
