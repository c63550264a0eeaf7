/** Locked rows and refused values on real servers: only the job that they concern waits or fails. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { connect as connectSocket, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job, workflow } from 'holdfast/jobs'
import { outbox, queue } from 'holdfast/messaging'
import { engineSuiteWith } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { scopeOf } from '../../../../../src/drivers/shared/names.ts'
import { latch, range } from '../helpers.ts'
import { testMysqlCalls } from './mysql-calls.ts'
import { connect, drivers, newNamespace, nodeOn, serverOf } from './servers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

for (const engine of ['postgres', 'mariadb', 'mysql']) {
  engineSuite(engine, `isolation of jobs on ${engine}`, () => {
    const server = serverOf(engine)
    if (engine !== 'postgres') testMysqlCalls(engine, server)

    test('an open transaction that has used the outbox does not hold up its relay', async () => {
      const folder = mkdtempSync(`${tmpdir()}/holdfast-outbox-`)
      onTestFinished(() => rmSync(folder, { recursive: true }))
      const options = { database: drivers[engine](server.url), otherwise: sqlite(`${folder}/j.db`) }
      const node = holdfast({ namespace: 'open', observe: [], ...options })
      onTestFinished(() => node.stop({ drainMs: 0 }))
      const mail = job(node, 'mail')
      await node.start()
      const [open, tx] = [await connect(engine, server.url), await connect(engine, server.url)]
      await open.query('BEGIN')
      await mail.beginIn(open, 0)
      let total = 0
      for (const count of [5, 40, 256, 1]) {
        await tx.query('BEGIN')
        for (const input of range(count)) await mail.beginIn(tx, input)
        await tx.query('COMMIT')
        total += count
        await expect.poll(async () => (await mail.stats()).waiting).toBe(total)
      }
      await open.query('ROLLBACK')
    })

    test('redrive of an outbox counts its dead letters', async () => {
      const { node } = nodeOn(engine, server.url)
      const [events, orders] = [outbox(node, 'events'), queue(node, 'orders')]
      const tx = await connect(engine, server.url)
      expect(await events.redrive('all')).toBe(0)
      await tx.query('BEGIN')
      await events.send(tx, orders, 1)
      const path = `${node.namespace}/events`
      await tx.query(
        `UPDATE holdfast_outbox SET outbox = '${path}.dead', reason = 'no' WHERE outbox = '${path}'`,
      )
      await tx.query('COMMIT')
      expect(await events.redrive('all')).toBe(1)
    })

    test('a clone of a database has its own relay', async () => {
      const folder = mkdtempSync(`${tmpdir()}/holdfast-outbox-`)
      onTestFinished(() => rmSync(folder, { recursive: true }))
      const admin = await connect(engine, server.url)
      for (const name of ['original', 'clone']) {
        await admin.query(`CREATE DATABASE ${name}_db`)
        const url = Object.assign(new URL(server.url), { pathname: `/${name}_db` }).href
        const options = { database: drivers[engine](url), otherwise: sqlite(`${folder}/jobs.db`) }
        const node = holdfast({ namespace: 'cloned', observe: [], singleton: false, ...options })
        onTestFinished(() => node.stop({ drainMs: 0 }))
        const mail = job(node, 'mail')
        const tx = await connect(engine, url)
        await tx.query('CREATE TABLE holdfast_database (one INT PRIMARY KEY, id VARCHAR(100))')
        await tx.query("INSERT INTO holdfast_database VALUES (1, 'same')")
        await node.start()
        await tx.query('BEGIN')
        const { id } = await mail.beginIn(tx, 1)
        await tx.query('COMMIT')
        expect(await mail.find(id)).toMatchObject({ status: 'waiting' })
      }
    })

    test('a job in the outbox holds up only the calls with its id', async () => {
      const folder = mkdtempSync(`${tmpdir()}/holdfast-outbox-`)
      const database = drivers[engine](server.url)
      const node = holdfast({
        namespace: 'relayed',
        otherwise: sqlite(`${folder}/jobs.db`),
        database,
      })
      onTestFinished(() => node.stop().then(() => rmSync(folder, { recursive: true })))
      const mail = job(node, 'mail')
      expect(await mail.find('a')).toBeUndefined()
      const tx = await connect(engine, server.url)
      await tx.query('begin')
      await mail.beginIn(tx, 1, { id: 'a' })
      await tx.query('commit')
      const cancelled = mail.cancel('a')
      expect(await mail.cancel('b')).toBe(false)
      await node.start()
      expect(await cancelled).toBe(true)
    })

    test('a take that began before its job was added does not date the start earlier', async () => {
      const { node } = nodeOn(engine, server.url)
      const mail = job(node, 'mail')
      await mail.begin(1, { id: 'added-later' })
      const admin = await connect(engine, server.url)
      await admin.query(
        "update holdfast_job set created = created + 60000, changed = changed + 60000 where id = 'added-later'",
      )
      mail.consume(() => {})
      await node.start()
      await mail.wait('added-later')
      const { createdAtMs, startedAtMs } = await mail.find('added-later')
      expect(startedAtMs).toBeGreaterThanOrEqual(createdAtMs)
    })

    test('a begin that waits for a transaction delays no other, and keeps its order', async () => {
      const { node, events } = nodeOn(engine, server.url)
      const [mail, index] = [job(node, 'mail'), job(node, 'index')]
      await node.start()
      const tx = await connect(engine, server.url)
      const debounce = { key: 'k', delayMs: 600_000 }
      await tx.query('begin')
      for (const id of ['a', 'b', 'c']) await mail.beginIn(tx, 1, { id })
      const { id } = await index.beginIn(tx, 0, { debounce })
      let settled = 0
      const waiting = [
        ...['a', 'b', 'c'].map((own) => mail.begin(1, { id: own })),
        ...[1, 2, 3].map((input) => index.begin(input, { debounce })),
      ].map((call) => call.finally(() => ++settled))
      await Promise.all(range(20).map((at) => (at % 2 ? mail : index).begin(at)))
      await expect.poll(() => events('jobRowLocked').length).toBeGreaterThan(0)
      await mail.begin('later')
      expect(settled).toBe(0)
      await tx.query('commit')
      expect((await Promise.all(waiting)).map((one) => one.id)).toEqual(['a', 'b', 'c', id, id, id])
      expect((await index.find(id)).input).toBe(3)
    })

    test('a locked row stops neither the results nor the leases of other jobs', async () => {
      const { node, events } = nodeOn(engine, server.url)
      const [released, calls] = [latch(), []]
      const handler = (input) => calls.push(input) && (input === 'quick' || released.opened)
      job(node, 'work').consume(handler, { concurrency: 3 })
      await node.start()
      const work = job(node, 'work')
      for (const id of ['held-row', 'other']) await work.begin(id, { id })
      await expect.poll(() => calls.length).toBe(2)
      const tx = await connect(engine, server.url)
      const scope = engine === 'postgres' ? '' : `scope = '${scopeOf(node.namespace, 'work')}' and`
      if (engine !== 'postgres') await tx.query('set transaction isolation level read committed')
      await tx.query('begin')
      await tx.query(`select 1 from holdfast_job where ${scope} id = 'held-row' for update`)
      released.open()
      expect((await work.wait('other')).status).toBe('completed')
      expect((await work.run('quick')).status).toBe('completed')
      await expect.poll(() => events('jobRowLocked')).toMatchObject([{ id: 'held-row' }])
      await tx.query('commit')
      expect((await work.wait('held-row')).status).toBe('completed')
      expect(calls).toEqual(['held-row', 'other', 'quick'])
    })

    test('a refused value fails only its job, with the reason of the server', async () => {
      const { node } = nodeOn(engine, server.url)
      const report = job(node, 'report')
      const saving = workflow(node, 'saving', {}, async (input, flow) => {
        if (input === 'end') return 'verboten'
        return flow
          .step('a', () => (input === 'step' ? 'verboten' : input))
          .catch(({ message }) => message)
      })
      report.consume(
        async (input, { attempt, progress, log }) => {
          if (input === 'progress') await Promise.all([progress('verboten'), log('kept')])
          if (input === 'error' && attempt === 1) throw new Error('verboten')
          return input === 'result' ? 'verboten' : input
        },
        { concurrency: 8, backoff: { baseMs: 1, capMs: 1 } },
      )
      await node.start()
      const tx = await connect(engine, server.url)
      const allowed = (column) => `coalesce(${column}, '') not like '%verboten%'`
      const ofJob = ['input', 'progress', 'result'].map(allowed).join(' and ')
      await tx.query(`alter table holdfast_job add constraint polite_job check (${ofJob})`)
      await tx.query(
        `alter table holdfast_job_entry add constraint polite_entry check (${allowed('value')})`,
      )

      const inputs = ['one', 'verboten', 'result', 'progress', 'error', 'two']
      const ends = await Promise.allSettled(inputs.map((id) => report.run(id, { id })))
      expect(ends.map(({ value, reason }) => value?.status ?? reason.outcome)).toEqual([
        'completed',
        'invalid',
        'failed',
        'completed',
        'completed',
        'completed',
      ])
      const reason = expect.stringMatching(/the store has refused .*polite/)
      expect(await report.find('result')).toMatchObject({
        attempt: 1,
        error: { message: reason, outcome: 'unknown' },
      })
      expect((await report.find('progress')).logs).toMatchObject([{ line: 'kept' }])
      expect((await report.find('error')).attempts).toMatchObject([{ error: { message: reason } }])
      expect(
        await Promise.all(['fine', 'step', 'end'].map((input) => saving.run(input))),
      ).toMatchObject([
        { result: 'fine' },
        { result: reason },
        { status: 'failed', error: { message: reason } },
      ])
    })

    test('processes that debounce the same keys do not fail', async () => {
      const namespace = newNamespace()
      const senders = range(4).map(() => job(nodeOn(engine, server.url, namespace).node, 'index'))
      for (const sender of senders) await sender.stats()
      for (const _ of range(10)) {
        const begin = (sender, at) => (n) =>
          sender.begin(n, { debounce: { key: `${at % 2 ? n : 19 - n}`, delayMs: 600_000 } })
        await Promise.all(senders.flatMap((sender, at) => range(20).map(begin(sender, at))))
      }
      expect(await senders[0].stats()).toMatchObject({ delayed: 20 })
    })

    if (engine !== 'postgres') return

    test('a worker is told when a long transaction has committed', async () => {
      const { node } = nodeOn(engine, server.url)
      const mail = job(node, 'mail')
      await node.start()
      let hints = 0
      onTestFinished((await node.port('jobs')).watch('mail', 'ready', () => ++hints))
      await expect.poll(() => hints).toBe(1)
      const tx = await connect(engine, server.url)
      await tx.query('begin')
      await mail.beginIn(tx, 1)
      await tx.query('select pg_sleep(3)')
      hints = 0
      await tx.query('commit')
      // The sender and the listener both watch the transaction, and either may come first.
      await expect.poll(() => hints).toBeGreaterThan(0)
    })

    test('new jobs get journals of their own after the sequence was left behind', async () => {
      const define = (node) => workflow(node, 'pay', {}, (who, flow) => flow.step('a', () => who))
      const [before, after] = [nodeOn(engine, server.url), nodeOn(engine, server.url)]
      const old = define(before.node)
      await before.node.start()
      await old.run('ada')
      const tx = await connect(engine, server.url)
      const owned = "pg_get_serial_sequence('holdfast_job', 'seq')"
      await tx.query(`select setval(${owned}, max(job), false) from holdfast_job_entry`)
      const pay = define(after.node)
      await after.node.start()
      expect(await pay.run('zoe')).toEqual({ status: 'completed', result: 'zoe' })
      expect(after.events('jobSequenceAdvanced')).toHaveLength(1)
    })
  })
}

engineSuite('redis', 'isolation of jobs on Redis', () => {
  const server = serverOf('redis')
  function admin(): Redis {
    const client = new Redis(server.url)
    onTestFinished(() => client.disconnect())
    return client
  }

  test('a damaged key of one name fails no other name of its script', async () => {
    const { node } = nodeOn('redis', server.url)
    const [good, bad] = [job(node, 'good'), job(node, 'bad')]
    await node.start()
    await admin().set(`{holdfast:jobs:${scopeOf(node.namespace, 'bad')}}:name`, 'text')
    expect(await Promise.allSettled([bad.begin(1), good.begin(1)])).toMatchObject([
      { reason: { outcome: 'invalid' } },
      { status: 'fulfilled' },
    ])
  })

  /** A proxy that loses the refusal, as a connection reset can. */
  async function withoutRefusal(): Promise<string> {
    const proxy = createServer((client) => {
      const upstream = connectSocket(Number(new URL(server.url).port), '127.0.0.1')
      client.on('error', () => {}).pipe(upstream)
      upstream.on('data', (data) => data.includes('Protocol error') || client.write(data))
      upstream.on('error', () => {}).on('close', () => client.destroy())
    })
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void proxy.close())
    return `redis://127.0.0.1:${proxy.address().port}`
  }

  test.for([
    ['proto-max-bulk-len', 'arrives'],
    ['proto-max-bulk-len', 'is lost'],
    ['client-query-buffer-limit', 'is lost'],
  ])(
    'a result above %s fails only its job, if CONFIG is denied and the refusal %s',
    async ([limit, refusal]) => {
      const { node } = nodeOn('redis', refusal === 'arrives' ? server.url : await withoutRefusal())
      const report = job(node, 'report')
      report.consume((length) => '€'.repeat(length), { concurrency: 4 })
      const client = admin()
      await client.config('SET', limit, '1mb')
      await client.acl('SETUSER', 'default', '-config')
      onTestFinished(async () => {
        await client.acl('SETUSER', 'default', '+config')
        await client.config('SET', limit, '512mb')
      })
      await node.start()
      const ids = await report.beginAll([1, 500_000, 2].map((input) => ({ input })))
      // Redis closes the connection with its refusal, which fails the reads in flight.
      await expect.poll(() => report.stats()).toMatchObject({ completed: 2, failed: 1 })
      expect(await Promise.all(ids.map(({ id }) => report.wait(id)))).toMatchObject([
        { status: 'completed' },
        { status: 'failed', error: { message: expect.stringContaining(limit) } },
        { status: 'completed' },
      ])
    },
  )

  test('a full server refuses new work, and accepts the children of old work', async () => {
    const { node } = nodeOn('redis', server.url)
    const mail = job(node, 'mail')
    mail.consume(() => 'sent')
    const order = workflow(node, 'order', {}, (_, flow) => flow.run('mail', mail, 1))
    const { id } = await order.begin(1)
    const client = admin()
    await client.config('SET', 'maxmemory', 1)
    onTestFinished(() => void client.config('SET', 'maxmemory', 0))
    await node.start()
    expect(await order.wait(id)).toEqual({ status: 'completed', result: 'sent' })
    const refused = { reason: { outcome: 'not-applied' } }
    expect(await Promise.allSettled([mail.begin(1), order.begin(1)])).toMatchObject([
      refused,
      refused,
    ])
  })
})
