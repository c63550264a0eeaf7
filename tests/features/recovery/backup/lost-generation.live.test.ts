/** A running backup whose generation can no longer be restored. */
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { files } from '../../../../src/api/drivers/files.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import {
  freshFolder,
  type Ledger,
  postgresLedger,
  sqliteLedger,
  totals,
  transfer,
} from './databases.ts'
import { defined, eventually, isFull, windows } from './fixture.ts'

async function verified(ledger: Ledger) {
  const running = defined(ledger, { logEveryMs: 100 })
  await running.node.start()
  await running.seen('backupVerified')
  return running
}
type Running = Awaited<ReturnType<typeof verified>>

const empty = (archive: string): void => renameSync(archive, `${archive}-gone`)

async function expectReplaced(ledger: Ledger, { nightly, events }: Running): Promise<void> {
  await ledger.run(transfer(1))
  const into = join(freshFolder(), 'restored')
  await nightly.restore({ into, at: await nightly.wait({ signal: AbortSignal.timeout(60_000) }) })
  expect(await ledger.askRestored(into, totals)).toMatchObject({ count: 1 })
  expect(events.filter(({ step }) => step === 'check')).toMatchObject([
    { event: 'backupFailed', errorCode: 'corrupt-data' },
    { event: 'backgroundRecovered' },
  ])
}

it('PI-1: an emptied archive is reported and gets a new generation', async () => {
  const ledger = await sqliteLedger()
  const running = await verified(ledger)
  empty(running.archive)
  await expectReplaced(ledger, running)
})

it.runIf(isFull).each(['1-base/1', '1-log/1'])(
  'PI-1: wait() does not vouch without %s',
  async (name) => {
    const ledger = await sqliteLedger()
    const running = await verified(ledger)
    rmSync(join(running.archive, name))
    await expectReplaced(ledger, running)
    expect((await windows(running.nightly))[0]?.until).toBeUndefined()
  },
)

it('PI-1: damage that a drill of another process finds ends the generation', async () => {
  const ledger = await sqliteLedger()
  const running = await verified(ledger)
  const path = join(running.archive, '1-base/1')
  writeFileSync(path, readFileSync(path).subarray(0, -1))
  const { nightly } = defined(ledger, { to: files(running.folder) })
  await expect(nightly.verify({ compare: false })).rejects.toMatchObject({ code: 'corrupt-data' })
  await expectReplaced(ledger, running)
})

it.runIf(isFull)(
  'PI-1: a new generation does not adopt the log that was shipped into an emptied archive',
  async () => {
    const ledger = await sqliteLedger()
    const first = await verified(ledger)
    await first.stop()
    for (const name of ['index', 'completed', '1-base', '1-log/1'])
      rmSync(join(first.archive, name), { recursive: true })
    const { node, seen, events } = defined(ledger, { to: files(first.folder) })
    await node.start()
    await seen('backupTaken')
    expect(events.filter(({ event }) => event === 'backupFailed')).toEqual([])
  },
)

engineSuiteWith(describe, { controlled: true })('postgres', 'on Postgres', () => {
  it.runIf(isFull)('PI-1: an emptied archive gets a new generation and one slot', async () => {
    const ledger = await postgresLedger()
    const running = await verified(ledger)
    empty(running.archive)
    await expectReplaced(ledger, running)
    const slots = () => ledger.pool.query('select from pg_replication_slots')
    await eventually('one slot is left', async () => (await slots()).rowCount === 1)
  })
})
