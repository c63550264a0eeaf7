/** Databases that pgBackRest and Litestream restore, as the backup guide describes it. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { queue } from '../../../../src/api/messaging.ts'
import { type EngineServer, engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { enginePath } from '../../../../src/testing/engines/availability.ts'
import { freePort } from '../../../../src/testing/engines/ports.ts'
import {
  postgresData,
  postgresOwner,
} from '../../../../src/testing/engines/postgres/postgres-data.ts'
import { startPostgres } from '../../../../src/testing/engines/postgres/postgres-server.ts'
import { renderTablesSql } from '../../../../src/tools/cli/tables/tables.ts'
import { freshFolder, poolOf } from './databases.ts'
import { eventually } from './fixture.ts'
import { application, type Engines } from './restored-application.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const run = promisify(execFile)
const title =
  'PI-5: after a restore to the latest and to an earlier point, work resumes and no number goes back'

engineSuite('pgbackrest', 'pgBackRest', () => {
  function enginesOn(server: EngineServer) {
    const pool = poolOf(server)
    const otherwise = postgres(pool)
    const engines: Engines = {
      otherwise,
      transact: (work) => otherwise.transaction(async (tx) => work(tx as never)),
    }
    return {
      ...engines,
      ask: async (sql: string) => Object.values((await pool.query(sql)).rows[0] ?? {})[0],
      pool,
    }
  }

  it(title, async () => {
    const [home, data, port, owner] = [
      freshFolder(),
      await postgresData(),
      await freePort(),
      postgresOwner(),
    ]
    chownSync(home, owner.uid ?? -1, owner.gid ?? -1)
    const config = join(home, 'pgbackrest.conf')
    writeFileSync(
      config,
      `[global]\nrepo1-path=${home}/repo\nrepo1-retention-full=2\nlock-path=${home}\nspool-path=${home}\nlog-level-file=off\nstart-fast=y\n` +
        `[shop]\npg1-path=${data}\npg1-port=${port}\npg1-socket-path=${home}\npg1-user=postgres\n`,
    )
    const common = [`--config=${config}`, '--stanza=shop']
    const pgbackrest = (...words: string[]) =>
      run(enginePath('pgbackrest'), [...common, ...words], { ...owner, cwd: '/' })
    await using original = await startPostgres(port, data, {
      unix_socket_directories: home,
      archive_mode: 'on',
      archive_command: `${enginePath('pgbackrest')} ${common.join(' ')} archive-push %p`,
    })
    const [shop, engines] = [application(), enginesOn(original)]
    await engines.pool.query(renderTablesSql('postgres'))
    await pgbackrest('stanza-create')
    await pgbackrest('--type=full', 'backup')
    await shop.work(engines, 'early')
    const moment = await engines.ask('select clock_timestamp()::text')
    await shop.work(engines, 'middle')
    await pgbackrest('check') // archives the current WAL file
    writeFileSync(config, 'broken') // the archive is unreachable from now on
    await shop.work(engines, 'lost')
    await original.kill()
    writeFileSync(
      config,
      `[global]\nrepo1-path=${home}/repo\nlock-path=${home}\nspool-path=${home}\nlog-level-file=off\n`,
    )

    const toMoment = ['--type=time', `--target=${moment}`, '--target-action=promote']
    for (const [kept, target] of [
      [['early', 'middle'], []],
      [['early'], toMoment],
    ] as const) {
      const folder = join(home, `restored-${kept.length}`)
      await pgbackrest(`--pg1-path=${folder}`, ...target, 'restore')
      await using restored = await startPostgres(await freePort(), folder)
      const after = enginesOn(restored)
      await eventually(
        'it is promoted',
        async () => !(await after.ask('select pg_is_in_recovery()')),
      )
      await shop.expectRestored(after, kept)
    }
  }, 600_000)
})

engineSuite('litestream', 'Litestream', () => {
  const litestream = (...words: string[]) => run(enginePath('litestream'), words)

  function enginesOn(path: string): Engines {
    return {
      otherwise: sqlite(path, { checkpoints: 'external' }),
      async transact(work) {
        using own = new DatabaseSync(path)
        own.exec('PRAGMA busy_timeout = 5000; PRAGMA wal_autocheckpoint = 0')
        own.exec(`${renderTablesSql('sqlite')}; BEGIN IMMEDIATE`)
        await work(own as never)
        own.exec('COMMIT')
      },
    }
  }

  async function replicated(path: string) {
    const url = `file://${freshFolder()}`
    const config = join(freshFolder(), 'litestream.yml')
    // With its default checkpoints, Litestream 0.5.10 loses commits of the busy queue below.
    const settings = { 'min-checkpoint-page-count': 100_000_000, 'checkpoint-interval': 0 }
    writeFileSync(config, JSON.stringify({ dbs: [{ path, ...settings, replica: { url } }] }))
    const child = spawn(enginePath('litestream'), ['replicate', '-config', config], {
      stdio: 'ignore',
    })
    const ended = once(child, 'exit')
    async function kill(): Promise<void> {
      child.kill('SIGKILL')
      await ended
    }
    onTestFinished(kill)
    async function restore(...words: string[]): Promise<string> {
      const into = join(freshFolder(), 'shop.db')
      await litestream('restore', '-o', into, ...words, url)
      return into
    }
    const holds = (sql: string, count: number) =>
      eventually('the replica has it', async () => {
        using copy = new DatabaseSync(await restore())
        return copy.prepare(`SELECT count(*) AS count FROM ${sql}`).get()?.count === count
      })
    return { kill, restore, holds }
  }

  it(title, async () => {
    const path = join(freshFolder(), 'shop.db')
    const [shop, engines] = [application(), enginesOn(path)]
    await shop.work(engines, 'early')
    const replica = await replicated(path)
    await replica.holds('holdfast_outbox', 1)
    await sleep(1_100) // its timestamps have whole seconds
    const moment = new Date().toISOString()
    await sleep(1_100)
    await shop.work(engines, 'middle')
    await replica.holds('holdfast_outbox', 2)
    await replica.kill()
    await shop.work(engines, 'lost')
    await shop.expectRestored(enginesOn(await replica.restore()), ['early', 'middle'])
    await shop.expectRestored(enginesOn(await replica.restore('-timestamp', moment)), ['early'])
  }, 600_000)

  it('replicates a busy queue completely', async () => {
    const path = join(freshFolder(), 'shop.db')
    await using node = holdfast({
      namespace: 'shop',
      otherwise: sqlite(path, { checkpoints: 'external' }),
      observe: [],
    })
    const orders = queue(node, 'orders')
    await orders.send('first')
    const replica = await replicated(path)
    await replica.holds('holdfast_queue_message', 1)
    for (let round = 0; round < 200; round += 1) {
      await Promise.all(Array.from({ length: 50 }, () => orders.send('x'.repeat(2_000))))
      await sleep(round % 50 === 0 ? 1_000 : 20)
    }
    await replica.holds('holdfast_queue_message', 10_001)
    using copy = new DatabaseSync(await replica.restore())
    expect(copy.prepare('PRAGMA integrity_check').get()).toEqual({ integrity_check: 'ok' })
  }, 600_000)
})

it("with checkpoints: 'external' nothing is copied from the log into the file", async () => {
  const path = join(freshFolder(), 'shop.db')
  await using node = holdfast({
    namespace: 'shop',
    otherwise: sqlite(path, { checkpoints: 'external' }),
    observe: [],
  })
  for (let round = 0; round < 60; round += 1) await queue(node, 'orders').send('x'.repeat(200_000))
  await sleep(1_000) // a quiet file would be checkpointed
  expect(statSync(path).size).toBeLessThan(100_000)
})
