/**
 * A fixture: transfers between two banks in each way to commit, with a fail point around every durable write, and the
 * checker of their books. TCC and the last resource run on real SQLite databases.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import {
  type OperatorActions,
  participant,
  saga,
  tcc,
  threePhaseCommit,
  twoPhaseCommit,
} from '../../../src/api/transactions.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import type { BranchDatabase, LastResource } from '../../../src/core/ports/database-store.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { Durable, End } from '../../../src/core/ports/durable.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { indexSpace } from '../../../src/core/primitives/decision/status-index/format.ts'
import type { World } from '../../../src/testing/world.ts'
import { type UserDatabase, userDatabase } from '../user-database.sim.ts'
import { BankModel, type Booking, type FailPoint } from './bank-model.sim.ts'

export const protocols = ['tcc', 'two-phase', 'last-resource', 'three-phase'] as const
export type Protocol = (typeof protocols)[number] | 'saga' | 'saga-branches'

export interface Transfer {
  readonly id: string
  /** By the second bank. */
  readonly isRefused?: boolean
}
export type Transfers = Durable<Transfer, End<unknown>> & Omit<OperatorActions, 'retryAll'>

export interface Bank {
  readonly model: BankModel
  readonly file: UserDatabase
  readonly cents: number
}
export type Banks = readonly [Bank, Bank]

export function banksOf(world: Pick<World, 'nowMs'>): Banks {
  const bank = (name: string, cents: number): Bank => ({
    model: new BankModel(name, world.nowMs),
    file: userDatabase('CREATE TABLE booking (id TEXT, cents INTEGER, held INTEGER)'),
    cents,
  })
  return [bank('source', -5), bank('target', 5)]
}

function book({ file }: Bank, id: string, cents: number, held: number): void {
  file.exec(`INSERT INTO booking VALUES ('${id}', ${cents}, ${held})`)
}

const refusal = (bank: Bank, { isRefused }: Transfer) =>
  isRefused && bank.cents > 0 ? refuse('the account is closed') : undefined

export function transfers(
  node: HoldfastNode,
  protocol: Protocol,
  [source, target]: Banks,
  point: FailPoint = async () => {},
): Transfers {
  const options = { version: 1, ttlMs: 1_000, concurrency: 2 }
  if (protocol === 'saga' || protocol === 'saga-branches') {
    const steps = { source: booking(node, source, point), target: booking(node, target, point) }
    const empty = saga<Transfer>(node, protocol, options)
    const booked =
      protocol === 'saga'
        ? empty.step('source', steps.source).step('target', steps.target)
        : empty.parallel(steps)
    return booked.step('approve', {
      run: (transfer) => refusal(target, transfer),
      pivot: true,
      refusalIsFinal: true,
    })
  }
  if (protocol === 'tcc') {
    return tcc<Transfer>(node, protocol, options)
      .step('source', reserving(node, source, point))
      .step('target', { ...reserving(node, target, point), parallel: true })
  }
  const branch = (bank: Bank) => ({
    database: bank.model.database(point),
    run: (transfer: Transfer, { tx }: { tx: Booking[] }) =>
      refusal(bank, transfer) ?? tx.push({ id: transfer.id, cents: bank.cents }),
  })
  const atomic =
    protocol === 'three-phase'
      ? threePhaseCommit<Transfer>(node, protocol, { ...options, network: 'never-splits' })
      : twoPhaseCommit<Transfer>(node, protocol, options)
  atomic.step('source', branch(source))
  if (protocol !== 'last-resource') return atomic.step('target', branch(target))
  return atomic.step('target', {
    database: lastResource(target, point),
    run(transfer) {
      book(target, transfer.id, target.cents, 0)
      return refusal(target, transfer) ?? 1
    },
  })
}

function participantCalls(node: HoldfastNode, bank: Bank, point: FailPoint) {
  const holds = participant(node, 'holds')
  return (verb: 'apply' | 'confirm' | 'undo', work: (transfer: Transfer) => unknown) =>
    (transfer: Transfer, { id }: { readonly id: string }) =>
      bank.model.call(node.runtime, point, verb, () =>
        bank.file.transact((tx) =>
          (holds[verb] as typeof holds.undo)(tx, id, () => work(transfer)),
        ),
      )
}

function booking(node: HoldfastNode, bank: Bank, point: FailPoint) {
  const call = participantCalls(node, bank, point)
  return {
    run: call('apply', ({ id }) => book(bank, id, bank.cents, 0)),
    compensate: call('undo', ({ id }) => book(bank, id, -bank.cents, 0)),
  }
}

function reserving(node: HoldfastNode, bank: Bank, point: FailPoint) {
  const call = participantCalls(node, bank, point)
  return {
    try: call('apply', (transfer) => refusal(bank, transfer) ?? book(bank, transfer.id, 0, 1)),
    confirm: call('confirm', ({ id }) => book(bank, id, bank.cents, -1)),
    cancel: call('undo', ({ id }) => book(bank, id, 0, -1)),
  }
}

function lastResource({ model, file }: Bank, point: FailPoint): BranchDatabase<unknown> {
  return {
    branches(runtime) {
      const store = sqlite(file as unknown as Parameters<typeof sqlite>[0]).branches(
        runtime,
      ) as LastResource<unknown>
      const commit: typeof store.commit = async (key, work) => {
        await point(`before ${model.name} commit`)
        await model.call(runtime, point, undefined, () => {})
        await store.commit(key, work)
        await point(`after ${model.name} commit`)
        await model.call(runtime, point, undefined, () => {})
      }
      return { ...store, commit }
    },
  }
}

/** The coordinator's log, with fail points. */
export function logWith(driver: Driver<'records'>, point: FailPoint): Driver<'records'> {
  return {
    ...driver,
    async open(context) {
      const opened = await driver.open(context)
      const put: RecordStore['put'] = async (write) => {
        // Heartbeats and the status index are not part of the log.
        if (write.value === undefined || write.space === indexSpace)
          return opened.records.put(write)
        const { status, state } = JSON.parse(write.value)
        const progress = state?.saga && state.steps.map((step: { status: string }) => step.status)
        const name = progress ?? (status === 'open' && state.arbiter ? 'arbiter' : status)
        await point(`before log ${name}`)
        const version = await opened.records.put(write)
        await point(`after log ${name}`)
        return version
      }
      return { ...opened, records: { ...opened.records, put } }
    },
  }
}

/** @returns what is wrong with the books of a transfer that has ended like this. */
export function faultInBooks(banks: Banks, id: string, status: End['status']): string | undefined {
  if (status === 'mixed') return `${id} is mixed`
  for (const { model, file, cents } of banks) {
    const [sums] = file
      .prepare(`SELECT total(cents) AS cents, total(held) AS held FROM booking WHERE id = '${id}'`)
      .all()
    const booked = model.journal.reduce(
      (sum, one) => sum + (one.id === id ? one.cents : 0),
      Number(sums?.cents),
    )
    const isPrepared = [...model.prepared.values()].some((branch) => branch.id.label === id)
    if (isPrepared || sums?.held !== 0)
      return `${id} is ${status}, and ${model.name} still holds it`
    if (booked !== (status === 'committed' ? cents : 0))
      return `${id} is ${status}, and ${model.name} has booked ${booked}`
  }
  return undefined
}
