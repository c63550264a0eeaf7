/** Unique keys: races, and the locks and snapshots of InnoDB. */
import type { Connection } from 'mysql2/promise'
import { expect, test } from 'vitest'
import {
  begin,
  debounced,
  end,
  ids,
  type JobsOnServer,
  newJob,
  onBothServers,
  outcomes,
  statusOf,
  takeOf,
  texts,
} from '../jobs.ts'

const keyed = (id: string, key: string, until: 'started' | 'ended' = 'ended') =>
  newJob(id, { unique: { key, until } })
const added = { outcome: 'added' }
const joined = (id: string) => ({ outcome: 'joined', id })
const discard = (id: string) => ({ id, move: { to: 'delete' } })
const levels = ['read uncommitted', 'read committed', 'repeatable read', 'serializable']

/** Sets the level of the session, which the driver can see. */
async function beginAt(tx: Connection, level: string): Promise<void> {
  await tx.query(`set session transaction isolation level ${level}`)
  await begin(tx, level)
}

onBothServers('unique keys of jobs', (server) => {
  batchCases(server)
  for (const level of levels) transactionCases(server, level)
  snapshotCases(server)
})

function batchCases({ open, connect }: JobsOnServer): void {
  test('give one job for each key to batches and transactions that race', async () => {
    const { add, addIn, store } = await open()
    const keys = ['k1', 'k2', 'k3']
    const holders = new Set<string>()
    const note = (id: string, result) =>
      holders.add(result.outcome === 'added' ? id : (result.id ?? result.outcome))
    async function inBatches(who: number): Promise<void> {
      for (const round of texts(8)) {
        const jobs = keys.map((key) => keyed(`${who}.${round}.${key}`, `${round}.${key}`))
        if (who % 2 === 0) jobs.reverse()
        const results = await add(jobs, { waitsForLocks: who < 3 })
        for (const [at, result] of results.entries())
          if (result.outcome !== 'locked') note(jobs[at].id, result)
      }
    }
    async function inTransactions(level: string): Promise<void> {
      const tx = await connect()
      for (const round of texts(8)) {
        await beginAt(tx, level)
        for (const key of keys) {
          const id = `${level}.${round}.${key}`
          note(
            id,
            await addIn(tx, keyed(id, `${round}.${key}`, key === 'k2' ? 'started' : 'ended')),
          )
        }
        await tx.query('commit')
      }
    }
    await Promise.all([...[0, 1, 2, 3, 4].map(inBatches), ...levels.map(inTransactions)])
    expect([holders.size, (await store.counts('a')).statuses.waiting]).toEqual([24, 24])
  })

  test('make a batch wait for no key that a transaction holds', async () => {
    const [{ add, addIn }, tx] = [await open(), await connect()]
    await add([keyed('1', 'old')])
    await begin(tx)
    for (const job of [keyed('2', 'old'), keyed('3', 'new')]) await addIn(tx, job)
    const waits = await statusOf(tx, 'global', 'Innodb_row_lock_waits')
    const jobs = [keyed('4', 'old'), keyed('5', 'new'), keyed('6', 'other')]
    expect(outcomes(await add(jobs))).toEqual(['locked', 'locked', 'added'])
    expect(await statusOf(tx, 'global', 'Innodb_row_lock_waits')).toBe(waits)
    await tx.query('rollback')
    expect(await add(jobs.slice(0, 2))).toEqual([joined('1'), added])
  })

  test('do not return to an ended job that its debounce key still names, when it is delayed again', async () => {
    const jobs = await open()
    await jobs.add([debounced('1', 'k')])
    await jobs.pool.query(
      "update holdfast_job set state = 'ended', status = 'failed', debounce = null where scope = ?",
      [jobs.scope],
    )
    const delay = { from: ['delayed', 'waiting'], move: { to: 'reschedule', inMs: 60_000 } }
    const writes = [{ move: { to: 'retry' } }, delay].map((write) => ({ id: '1', ...write }))
    expect(outcomes((await jobs.exchange({ writes })).written)).toEqual(['applied', 'applied'])
    expect(await jobs.add([debounced('2', 'k')])).toEqual([added])
  })

  test('are free once their job is gone, and leave no row behind', async () => {
    await (await connect()).query('create database swept')
    const jobs = await open({ database: 'swept' })
    const { add, exchange, pool } = jobs
    const stored = async () =>
      (await pool.query('select name from holdfast_job_unique'))[0].map(({ name }) => name)
    await add(['discarded', 'expired', 'waiting', 'reused'].map((id) => keyed(id, id)))
    const deleteRows = (...ids: string[]) =>
      pool.query('delete from holdfast_job where id in (?)', [ids])
    await deleteRows('reused')
    await add([newJob('reused')])
    expect(await add([keyed('1', 'waiting'), keyed('2', 'reused')])).toEqual([
      joined('waiting'),
      added,
    ])
    expect(outcomes(await add([keyed('2', 'unused')]))).toEqual(['exists'])
    const many = texts(1_000).map((at) => keyed(`many ${at}`, `many ${at}`))
    await add(many)
    await deleteRows(...many.map(({ id }) => id), '2')
    for (const _ of [1, 2]) await exchange({ tends: true })
    expect(await stored()).toEqual(['discarded', 'expired', 'waiting'])
    await exchange({ take: takeOf(9) })
    const writes = [end('discarded'), discard('discarded'), end('expired', 0)]
    await exchange({ writes, tends: true })
    expect(await stored()).toEqual(['waiting'])
  })
}

function transactionCases({ open, connect }: JobsOnServer, level: string): void {
  test(`at ${level} follow the committed jobs, and block only a job that must not start`, async () => {
    const [jobs, tx] = [await open(), await connect()]
    const { add, addIn, exchange } = jobs
    await add(['ends', 'retried', 'deleted', 'starts', 'runs'].map((id) => keyed(id, id)))
    await exchange({ writes: [{ ...end('retried'), lease: undefined }] })
    await beginAt(tx, level)
    await exchange({ take: takeOf(9) })
    await exchange({ writes: [end('ends'), { id: 'retried', move: { to: 'retry' } }] })
    // At SERIALIZABLE, looking for a job that is gone locks its gap.
    if (level === 'serializable') await exchange({ writes: [end('deleted'), discard('deleted')] })
    else
      await jobs.pool.query("delete from holdfast_job where scope = ? and id = 'deleted'", [
        jobs.scope,
      ])
    await add([keyed('waits', 'waits'), keyed('later', 'later')])

    for (const [job, expected] of [
      [keyed('1', 'ends'), added],
      [keyed('2', 'ends'), joined('1')],
      [keyed('3', 'retried'), joined('retried')],
      [keyed('4', 'deleted'), added],
      [keyed('5', 'starts', 'started'), added],
      [keyed('6', 'runs'), joined('runs')],
      [keyed('7', 'waits', 'started'), joined('waits')],
      [keyed('8', 'later'), joined('later')],
      [keyed('9', 'new'), added],
    ])
      expect(await addIn(tx, job), job.id).toEqual(expected)

    const { written, taken } = await exchange({
      writes: [end('starts'), end('runs')],
      take: takeOf(9),
    })
    expect(outcomes(written)).toEqual(['applied', 'applied'])
    expect(ids(taken).filter((id) => id !== 'retried')).toEqual(['later'])
    const others = ['0', 'd', 'df', 'o', 'z'].map((id) => keyed(id, id))
    expect(await add(others)).toEqual(others.map(() => added))
    await tx.query('commit')
    expect(await add([keyed('x', 'starts'), keyed('y', 'runs')])).toEqual([joined('5'), added])
  })
}

function snapshotCases({ open, connect }: JobsOnServer): void {
  test('give one job to calls that overlap in one transaction', async () => {
    const [{ add, addIn, exchange }, tx] = [await open(), await connect()]
    await add([keyed('old', 'k')])
    await begin(tx)
    await exchange({ take: takeOf(1) })
    await exchange({ writes: [end('old')] })
    const results = await Promise.all(texts(3).map((id) => addIn(tx, keyed(id, 'k'))))
    expect(outcomes(results).sort()).toEqual(['added', 'joined', 'joined'])
  })

  test('can be taken, but not joined, by a transaction that is older than their table', async () => {
    await (await connect()).query('create database newer')
    const tx = await connect({ database: 'newer' })
    await begin(tx)
    const { add, addIn } = await open({ database: 'newer' })
    expect(await addIn(tx, keyed('1', 'k'))).toEqual(added)
    await expect(addIn(tx, keyed('2', 'k'))).rejects.toThrow('retry the transaction')
    await tx.query('commit')
    expect(await add([keyed('3', 'k')])).toEqual([joined('1')])
  })
}
