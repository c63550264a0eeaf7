/** One build finishes the transactions that another has left, on one log and the same databases. */
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { ofType } from '../../features/jobs/disturbances/history.ts'
import { deployment, type TestProcess } from '../../features/jobs/disturbances/processes.ts'
import { build } from '../../features/jobs/disturbances/run.ts'
import { check } from '../../features/transactions/disturbances/checker.ts'
import {
  query,
  startDatabases,
  type WestEngine,
} from '../../features/transactions/disturbances/databases.ts'
import {
  accounts,
  createTransfer,
  legNames,
  type Protocol,
  type Transfer,
} from '../../features/transactions/disturbances/workload.ts'
import { builtRelease, previousRelease, releases } from '../stores.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const patiently = { timeout: 120_000, interval: 250 }
const builds = { '0.4': '', 'the previous release': '', 'this build': build }
type Build = keyof typeof builds
beforeAll(() => {
  builds['0.4'] = builtRelease(releases['0.4'])
  builds['the previous release'] = builtRelease(previousRelease)
}, 900_000)

/** How each transfer ends if its coordinator is killed. Two sagas are refused, and stop in their compensation. */
const afterKill: Record<string, string> = {
  'saga-undecided': 'committed',
  'saga-decided': 'rolled-back',
  'saga-parked': 'rolled-back',
  'tcc-undecided': 'rolled-back',
  'tcc-decided': 'committed',
  'tcc-parked': 'committed',
  '2pc-undecided': 'rolled-back',
  '2pc-decided': 'committed',
  '2pc-parked': 'committed',
}

const transfers = Object.entries(afterKill).map(([id, status], index): Transfer => {
  const transfer = createTransfer(1, id.split('-')[0] as Protocol, 'free', index)
  for (const [offset, leg] of [transfer.debit, transfer.fee, ...transfer.credits].entries()) {
    const isRefused = transfer.protocol === 'saga' && status === 'rolled-back' && leg.name === 'fee'
    Object.assign(leg, { id, isRefused, account: accounts[index * legNames.length + offset] })
  }
  return { ...transfer, id }
})
/** Its coordinator kills itself after preparing it. */
const isFatal = ({ id }: Transfer) => id === '2pc-undecided'
const isParked = ({ id }: Transfer) => id.endsWith('parked')
const statusOf = async (process: TestProcess, command: 'find' | 'run', transfer: Transfer) =>
  (await process.call<{ status: string }>(command, transfer)).status

async function setUp(engine: WestEngine) {
  const databases = await startDatabases(engine)
  const deployed = deployment(new URL('transactions.live-child.mjs', import.meta.url))
  const { history } = deployed
  onTestFinished(async () => {
    await deployed[Symbol.asyncDispose]()
    await databases[Symbol.asyncDispose]()
  })
  const start = (name: string, which: Build, settings = {}) =>
    deployed.start({
      ...databases.settings,
      name,
      ttlMs: 1_000,
      build: builds[which],
      ...(which !== '0.4' && { parkedRetryMs: 1_000 }),
      ...settings,
    })
  return {
    start,
    stepIdsIn: (name: string) =>
      new Set(
        ofType(history.read(), 'started').flatMap(({ process, step }) =>
          process === name ? step : [],
        ),
      ),
    /** Resolves when every transfer is held or parked, and the fatal one has ended the process. */
    async startStuck(which: Build): Promise<void> {
      const process = await start('first', which, { isStuck: true, ttlMs: 10_000 })
      const [fatal, others] = [transfers.find(isFatal), transfers.filter((one) => !isFatal(one))]
      for (const transfer of others) await process.call('begin', transfer)
      for (const transfer of others) {
        const isStuck = async () =>
          isParked(transfer)
            ? (await statusOf(process, 'find', transfer)) === 'parked'
            : history.read() && history.has('held', transfer.id)
        await expect.poll(isStuck, { ...patiently, message: transfer.id }).toBe(true)
      }
      // 0.4 indexes a parked transaction a second later. One that a crash keeps out of the index needs `retryAll`.
      const indexed = `select distinct split_part(key, '/', 2) from holdfast_record where key like '%/parked/%'`
      await expect.poll(() => query(databases.postgres.url, indexed), patiently).toHaveLength(3)
      await expect(process.call('run', fatal)).rejects.toThrow('exited (killed)')
      expect((await databases.prepared()).join()).toMatch(/2pc-undecided/)
    },
    async expectEnds(process: TestProcess, expected: Record<string, string>): Promise<void> {
      const outcomes = []
      for (const transfer of transfers) {
        const { id } = transfer
        await expect
          .poll(() => statusOf(process, 'find', transfer), { ...patiently, message: id })
          .toBe('ended')
        const status = await statusOf(process, 'run', transfer)
        expect(status, id).toBe(expected[id])
        outcomes.push({ transfer, told: [status] })
      }
      expect(check(outcomes, await databases.readBooks())).toEqual([])
    },
  }
}

for (const engine of ['mariadb', 'mysql'] as const) {
  engineSuite(
    ['postgres', engine],
    `transactions of two releases on postgres and ${engine}`,
    () => {
      it.each<[Build, Build]>([
        ['this build', '0.4'],
        ['this build', 'the previous release'],
        ['the previous release', 'this build'],
      ])(
        '%s finishes what %s left in flight, parked or prepared, under its step ids',
        async (second, first) => {
          const { start, startStuck, expectEnds, stepIdsIn } = await setUp(engine)
          await startStuck(first)
          await expectEnds(await start('second', second), afterKill)
          expect(stepIdsIn('second').size).toBeGreaterThanOrEqual(6)
          expect([...stepIdsIn('first')]).toEqual(expect.arrayContaining([...stepIdsIn('second')]))
        },
      )
    },
  )
}
