/** What only MySQL and MariaDB do: eager starts, and procedures on the connections of the user's pool. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { holdfast } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { createPool } from 'mysql2/promise'
import { expect, onTestFinished, test, vi } from 'vitest'
import { OutcomeUnknownError } from '../../../../../src/core/errors/errors.ts'
import { latch, range } from '../helpers.ts'
import { connect, drivers, newNamespace, nodeOn } from './servers.ts'

/** Calls `during` after the store has leased a job eagerly, and before the worker knows of it. */
async function onEagerStart(node, during = () => {}) {
  const { batch } = await node.port('jobs')
  const { addAndTake } = batch
  const started: string[] = []
  batch.addAndTake = async (...call) => {
    const result = await addAndTake(...call)
    if (result.taken === undefined) return result
    started.push(result.taken.id)
    await during()
    return result
  }
  return started
}

/** A poll in flight rules an eager start out, so it may take several calls. */
async function untilEager(started: string[], call: () => Promise<unknown>) {
  for (let calls = 0; started.length === 0; calls += 1) {
    expect(calls).toBeLessThan(200)
    await call()
  }
}

export function testMysqlCalls(engine: string, server: { url: string }) {
  test('an eager job starts after begin has resolved, outside the context of its caller', async () => {
    const { node } = nodeOn(engine, server.url)
    const request = new AsyncLocalStorage()
    const begun = new Set()
    const mail = job(node, 'mail')
    mail.consume((_, { id, attempt }) => [begun.has(id), request.getStore() ?? null, attempt])
    await node.start()
    const started = await onEagerStart(node)
    await untilEager(started, () =>
      request.run('secret', async () => {
        const { id } = await mail.begin(1)
        begun.add(id)
        await mail.wait(id)
      }),
    )
    expect(await mail.wait(started[0])).toMatchObject({ result: [true, null, 1] })
  })

  test('eager starts keep within the concurrency, and in order', async () => {
    const { node } = nodeOn(engine, server.url)
    const seen = []
    const release = latch()
    const mail = job(node, 'mail')
    async function handle(input) {
      if (input === 'warm') return
      seen.push(input)
      await release.opened
    }
    mail.consume(handle, { concurrency: 2 })
    await node.start()
    await untilEager(await onEagerStart(node), () => mail.run('warm'))
    for (const input of range(5)) await mail.begin(input)
    await expect.poll(() => mail.stats()).toMatchObject({ running: 2, waiting: 3 })
    release.open()
    await expect.poll(() => seen).toEqual(range(5))
  })

  test('a run whose eager start has lost its reply does not wait for its lease', async () => {
    const { node } = nodeOn(engine, server.url)
    const order = workflow(node, 'order', { ttlMs: 600_000 }, (_, flow) =>
      flow.step('a', ({ attempt }) => attempt),
    )
    await node.start()
    const started = await onEagerStart(node, () => {
      throw new OutcomeUnknownError('the connection was lost')
    })
    await untilEager(started, () =>
      order.run(1).catch((error) => expect(error.details).toMatchObject({ id: started[0] })),
    )
    expect(await order.wait(started[0])).toMatchObject({ status: 'completed', result: 1 })
  })

  test('an eager start that commits after its connection was lost is no crash', async () => {
    const { node } = nodeOn(engine, server.url)
    const mail = job(node, 'mail')
    mail.consume((_, { attempt }) => attempt, { crashesMax: 0, ttlMs: 600_000 })
    await node.start()
    const store = await node.port('jobs')
    const { batch, get } = store
    const { addAndTake } = batch
    const lost: string[] = []
    let commit = () => {}
    batch.addAndTake = async (named, terms) => {
      lost.push(named.job.id)
      commit = () => addAndTake(named, terms)
      throw new OutcomeUnknownError('the connection was lost')
    }
    const searched = latch()
    store.get = async (name, ids, ...rest) => {
      const jobs = await get(name, ids, ...rest)
      if (ids.includes(lost[0])) searched.open()
      return jobs
    }
    await untilEager(lost, () => mail.run(1).catch(() => {}))
    await searched.opened
    await commit()
    await expect.poll(() => mail.find(lost[0])).toMatchObject({ status: 'completed', result: 1 })
  })

  test('a worker that is resized to 0 during an eager start gives the job back', async () => {
    const { node } = nodeOn(engine, server.url)
    const mail = job(node, 'mail')
    const handler = vi.fn()
    const worker = mail.consume(handler)
    await node.start()
    const started = await onEagerStart(node, () => {
      handler.mockClear()
      worker.resize(0)
    })
    await untilEager(started, async () => {
      const { id } = await mail.begin(1)
      if (started.length === 0) await mail.wait(id)
    })
    await expect.poll(() => mail.find(started[0])).toMatchObject({ status: 'waiting', attempt: 0 })
    expect(handler).not.toHaveBeenCalled()
  })

  test('a worker that stops during an eager start gives the job back', async () => {
    const { node } = nodeOn(engine, server.url)
    const mail = job(node, 'mail')
    const handler = vi.fn()
    const worker = mail.consume(handler)
    await node.start()
    let stopped: Promise<void> | undefined
    const started = await onEagerStart(node, () => {
      handler.mockClear()
      stopped = worker.stop()
    })
    await untilEager(started, async () => {
      const { id } = await mail.begin(1)
      await (stopped ?? mail.wait(id))
    })
    expect(await mail.find(started[0])).toMatchObject({ status: 'waiting', attempt: 0 })
    expect(handler).not.toHaveBeenCalled()
  })

  test('an append reports the real journal, whatever length its worker knew', async () => {
    const { node } = nodeOn(engine, server.url)
    const order = job(node, 'order')
    await node.start()
    const { id } = await order.begin(1)
    const store = await node.port('jobs')
    const take = { lease: 'mine', ttlMs: 600_000, after: '', limit: 1 }
    await store.exchange('order', { writes: [], take })
    async function append(receipt, knownLength, lease = 'mine') {
      const write = { id, lease, receipt, knownLength, entries: [{ value: receipt }] }
      return (await store.exchange('order', { writes: [write] })).written[0]
    }
    const applied = { outcome: 'applied', state: 'running', status: 'running' }
    expect(await append('a', 0)).toEqual({ ...applied, entries: 1 })
    expect(await append('b', 0)).toEqual({ ...applied, entries: 2 })
    expect(await append('c', undefined)).toEqual({ ...applied, entries: 3 })
    expect(await append('c', 3)).toMatchObject({ outcome: 'repeated', entries: 3 })
    expect(await append('d', 3, 'lost')).toMatchObject({ outcome: 'refused', entries: 3 })
  })

  async function onOneConnection() {
    const pool = createPool({ uri: server.url, connectionLimit: 1 })
    const otherwise = drivers[engine](pool)
    const node = holdfast({ namespace: newNamespace(), otherwise, observe: [] })
    onTestFinished(() => node.stop({ drainMs: 0 }).finally(() => pool.end()))
    const mail = job(node, 'mail')
    await node.start()
    return { pool, mail }
  }

  test('a transaction that was left open in the pool does not make a job invalid', async () => {
    const { pool, mail } = await onOneConnection()
    await pool.query('START TRANSACTION')
    await expect(mail.begin(1)).rejects.toMatchObject({
      outcome: 'not-applied',
      message: expect.stringContaining('open transaction'),
    })
    expect(await mail.begin(1)).toMatchObject({ isNew: true })
  })

  test('a procedure that fails leaves no connection of its own in the pool', async () => {
    const { pool, mail } = await onOneConnection()
    const threadId = async () => (await pool.query('SELECT connection_id() AS id'))[0][0].id
    const operator = await connect(engine, server.url)
    await operator.query(`create trigger refuse before insert on holdfast_job for each row
        if new.input like '%refused%' then signal sqlstate '45000'; end if`)
    onTestFinished(() => operator.query('drop trigger refuse'))
    const before = await threadId()
    await expect(mail.begin('refused')).rejects.toMatchObject({ outcome: 'invalid' })
    expect(await threadId()).not.toBe(before)
  })
}
