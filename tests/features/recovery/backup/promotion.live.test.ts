/** Which promoted servers continue an archive. */
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { files } from '../../../../src/api/drivers/files.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import {
  type EngineServer,
  engineSuiteWith,
  postgresGroup,
} from '../../../../src/api/testing/engines.ts'
import { freshFolder, poolOf, postgresLedger, totals, transfer } from './databases.ts'
import { defined, eventually, windows } from './fixture.ts'
import { urlOf } from './replicated.ts'

const timing = { logEveryMs: 250 }

async function archivedPrimary() {
  const group = await postgresGroup(2)
  onTestFinished(() => group.stop())
  const [primary, standby] = group.servers as [EngineServer, EngineServer]
  const ledger = await postgresLedger(primary)
  const first = defined(ledger, timing)
  await first.node.start()
  await first.nightly.wait()
  const options = { ...timing, to: files(first.folder) }
  return { group, ledger, first, options, standby: poolOf(standby) }
}

engineSuiteWith(describe, { controlled: true })('postgres', 'a promoted standby', () => {
  it('PI-3: supplies the log files that the archive lacks, from both timelines', async () => {
    const { ledger, first, options, standby } = await archivedPrimary()
    await first.stop()
    const moments: Date[] = []
    async function write(run: (sql: string) => Promise<unknown>): Promise<void> {
      await run('select pg_switch_wal()')
      await run(transfer(moments.length + 1))
      await run('select pg_sleep(0.005)')
      moments.push(new Date())
    }
    await write(ledger.run)
    await write(ledger.run)
    await eventually('it has both', async () => (await standby.query(totals)).rows[0].count === 2)
    await standby.query('select pg_promote()')
    await write((sql) => standby.query(sql))

    const { node, nightly, events } = defined({ from: postgres(standby) }, options)
    await node.start()
    await nightly.wait()
    for (const [index, at] of moments.entries()) {
      const into = join(freshFolder(), 'data')
      await nightly.restore({ into, at })
      expect(await ledger.askRestored(into, totals)).toMatchObject({ count: index + 1 })
    }
    expect(events.filter(({ event }) => /backup(Failed|Interrupted)/.test(`${event}`))).toEqual([])
  })

  it('PI-3: is refused as a copy if it lacks archived log, unless from has the address of the original', async () => {
    const { group, ledger, first, options, standby } = await archivedPrimary()
    await standby.query('select pg_promote()')
    await ledger.run(transfer(1))
    const at = await first.nightly.wait()
    await first.stop()

    const staging = defined({ from: postgres(standby) }, options)
    await staging.node.start()
    await expect(staging.nightly.wait()).rejects.toThrow(/promoted copy.*replaces: 'postgres:/)
    expect(await windows(staging.nightly)).toHaveLength(1)
    await staging.stop()
    expect((await standby.query('select from pg_replication_slots')).rowCount).toBe(0)

    const { node, nightly, seen } = defined({ from: postgres(urlOf(group.servers)) }, options)
    await node.start()
    await seen('backupInterrupted')
    const into = join(freshFolder(), 'data')
    await nightly.restore({ into, at })
    expect(await ledger.askRestored(into, totals)).toMatchObject({ count: 1 })
  })
})
