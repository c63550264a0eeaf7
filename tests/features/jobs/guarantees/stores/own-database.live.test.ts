/** `beginIn` and an outbox, with a transaction of a database that has their tables, but is not the node's. */
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import { job } from 'holdfast/jobs'
import { outbox, queue } from 'holdfast/messaging'
import { engineSuiteWith } from 'holdfast/testing/engines'
import type pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { connect, drivers, nodeOn, serverOf } from './servers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

test('beginIn refuses another SQLite file with the same tables', async () => {
  const folder = mkdtempSync(`${tmpdir()}/holdfast-files-`)
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const [own, foreign] = ['own', 'foreign'].map((name) => {
    const { node } = nodeOn('sqlite', `${folder}/${name}.db`)
    return { node, mail: job(node, 'mail'), tx: new DatabaseSync(`${folder}/${name}.db`) }
  })
  await Promise.all([own.node.start(), foreign.node.start()])
  for (const { tx } of [own, foreign]) tx.exec('BEGIN IMMEDIATE')
  expect(() => own.mail.beginIn(foreign.tx, 1)).toThrow('would never run')
  expect(foreign.tx.prepare('SELECT id FROM holdfast_job').all()).toEqual([])
  expect(own.mail.beginIn(own.tx, 1).isNew).toBe(true)
  for (const { tx } of [own, foreign]) tx.close()
})

function service(engine: string, url: string, namespace?: string) {
  const { node, events } = nodeOn(engine, url, namespace)
  const [mail, orders, sender] = [job(node, 'mail'), queue(node, 'orders'), outbox(node, 'events')]
  const send = (tx, payload = 1) => sender.send(tx, orders, payload)
  return { node, events, mail, orders, sender, send }
}

test('a copy of a SQLite file is refused, and works as the database of a node', async () => {
  const folder = mkdtempSync(`${tmpdir()}/holdfast-files-`)
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const [original, copy] = [`${folder}/original.db`, `${folder}/copy.db`]
  const first = service('sqlite', original, 'shop')
  await first.node.start()
  await first.node.stop()
  const checkpoint = new DatabaseSync(original)
  checkpoint.exec('PRAGMA wal_checkpoint(TRUNCATE)')
  checkpoint.close()
  copyFileSync(original, copy)
  const [old, moved] = [service('sqlite', original, 'shop'), service('sqlite', copy, 'shop')]
  await Promise.all([old.node.start(), moved.node.start()])
  const tx = new DatabaseSync(copy, { timeout: 20_000 })
  tx.exec('BEGIN IMMEDIATE')
  expect(() => old.send(tx)).toThrow('another database')
  expect(() => old.mail.beginIn(tx, 1)).toThrow('would never run')
  moved.send(tx)
  moved.mail.beginIn(tx, 1)
  for (const table of ['holdfast_outbox', 'holdfast_job'])
    expect(tx.prepare(`SELECT id FROM ${table}`).all()).toHaveLength(1)
  tx.close()
})

for (const engine of ['postgres', 'mariadb', 'mysql']) {
  engineSuite(engine, `the database of beginIn on ${engine}`, () => {
    const server = serverOf(engine)

    test('beginIn refuses another database with the same tables, and accepts its own in any state', async () => {
      const { node } = nodeOn(engine, server.url)
      const mail = job(node, 'mail')
      const own = await connect(engine, server.url)
      await own.query('CREATE DATABASE elsewhere')
      const url = Object.assign(new URL(server.url), { pathname: '/elsewhere' }).href
      const foreign = await connect(engine, url)
      async function beginIn(tx: pg.Client) {
        await tx.query('BEGIN')
        return mail.beginIn(tx, 1).finally(() => tx.query('COMMIT'))
      }
      await expect(beginIn(foreign)).rejects.toMatchObject({ code: 'configuration' })
      await job(nodeOn(engine, url).node, 'mail').begin(1)
      await expect(beginIn(foreign)).rejects.toThrow('would never run')

      await own.query(`DELETE FROM holdfast_job_name WHERE namespace = '${node.namespace}'`)
      expect(await mail.find((await beginIn(own)).id)).toMatchObject({ status: 'waiting' })
      if (engine !== 'postgres') return
      await own.query('CREATE SCHEMA tenant; SET search_path = tenant, public')
      await own.query(`DELETE FROM holdfast_job_name WHERE namespace = '${node.namespace}'`)
      expect(await beginIn(own)).toMatchObject({ isNew: true })
      await own.query('DROP SCHEMA tenant')
    })

    test('a refused beginIn leaves no job, so its repeat makes the only one', async () => {
      await (await connect(engine, server.url)).query('CREATE DATABASE promoted')
      const url = Object.assign(new URL(server.url), { pathname: '/promoted' }).href
      await job(nodeOn(engine, url).node, 'mail').begin(1)
      const tx = await connect(engine, url)
      const scope = engine === 'postgres' ? 'SESSION CHARACTERISTICS AS' : 'SESSION'
      await tx.query(`SET ${scope} TRANSACTION ISOLATION LEVEL READ COMMITTED`)
      for (const options of [
        { tags: { to: 'ann' } },
        { id: 'one' },
        { unique: { key: 'ann' } },
        { debounce: { key: 'ann', delayMs: 60_000 } },
      ]) {
        const { node } = nodeOn(engine, server.url)
        const mail = job(node, 'mail')
        await tx.query('BEGIN')
        await expect(mail.beginIn(tx, 1, options)).rejects.toThrow('would never run')
        const { namespace } = node
        const { id, isNew } = await job(nodeOn(engine, url, namespace).node, 'mail').beginIn(
          tx,
          2,
          options,
        )
        await tx.query('COMMIT')
        const stored = await tx.query(
          `SELECT id FROM holdfast_job WHERE scope LIKE '%${namespace}%'`,
        )
        expect
          .soft({ options, isNew, rows: stored.rows ?? stored[0] })
          .toEqual({ options, isNew: true, rows: [{ id }] })
      }
      const tags = await tx.query('SELECT 1 FROM holdfast_job_tag')
      expect(tags.rows ?? tags[0]).toHaveLength(1)
    })

    async function createDatabase(name: string) {
      await (await connect(engine, server.url)).query(`CREATE DATABASE ${name}`)
      const url = Object.assign(new URL(server.url), { pathname: `/${name}` }).href
      const tx = await connect(engine, url)
      const rows = (text: string) => tx.query(text).then((result) => result.rows ?? result[0])
      async function commit(work: (tx: pg.Client) => Promise<unknown>) {
        await tx.query('BEGIN')
        return work(tx).finally(() => tx.query('COMMIT'))
      }
      return { url, rows, commit }
    }

    test('another database is accepted only if it has its own relay or workers', async () => {
      const [main, tenant] = [await createDatabase('main'), await createDatabase('tenant')]
      const relay = service(engine, main.url, 'shop')
      await relay.node.start()
      await service(engine, tenant.url, 'billing').node.start()
      // As in a copy: the same id, the same registration, and the name of the job.
      const [{ id }, { id: registration }] = await main.rows(
        'SELECT id FROM holdfast_database ORDER BY one',
      )
      const own = service(engine, tenant.url, 'shop')
      await (await own.node.port('jobs')).declare('mail', 'job')
      const web = service(engine, main.url, 'shop')
      await expect(tenant.commit(web.send)).rejects.toThrow('another database')
      await tenant.rows(`UPDATE holdfast_database SET id = '${id}' WHERE one = 1`)
      await tenant.rows(`INSERT INTO holdfast_database VALUES (100, '${registration}')`)
      for (const { send, mail } of [web, relay]) {
        await expect(tenant.commit(send)).rejects.toThrow('another database')
        await expect(tenant.commit((tx) => mail.beginIn(tx, 1))).rejects.toThrow('would never run')
      }
      for (const table of ['holdfast_outbox', 'holdfast_job'])
        expect(await tenant.rows(`SELECT id FROM ${table}`)).toEqual([])

      const handled = []
      own.orders.consume((order) => void handled.push(order))
      own.mail.consume((input) => void handled.push(input), { concurrency: 1 })
      await own.node.start()
      const workers = () => tenant.rows('SELECT id FROM holdfast_job_announcement')
      await expect.poll(workers, { timeout: 60_000 }).not.toEqual([])
      await tenant.commit((tx) => web.send(tx, 2))
      await tenant.commit((tx) => web.mail.beginIn(tx, 3))
      await expect.poll(() => handled.toSorted(), { timeout: 60_000 }).toEqual([2, 3])
      expect(web.events('databaseUnverified')).toEqual([])
    })

    test('a new location of its own database is accepted at once, and then costs no statement', async () => {
      const { url, rows, commit } = await createDatabase('relocated')
      const [started, web] = [service(engine, url, 'shop'), service(engine, url, 'shop')]
      const handled = []
      started.orders.consume((order) => void handled.push(order))
      await started.node.start()
      async function countStatements({ send }) {
        return commit(async (tx) => {
          const target = engine === 'postgres' ? tx : tx.connection
          const query = vi.spyOn(target, 'query')
          await send(tx)
          const count = query.mock.calls.filter(([one]) => /holdfast_/.test(one.sql ?? one)).length
          query.mockRestore()
          return count
        })
      }
      for (const { send, mail } of [started, web]) {
        await commit(send)
        await commit((tx) => mail.beginIn(tx, 1))
      }
      await expect.poll(() => handled, { timeout: 60_000 }).toHaveLength(2)
      await rows(
        engine === 'postgres'
          ? `ALTER TABLE holdfast_outbox RENAME TO restored;
            CREATE TABLE holdfast_outbox (LIKE restored INCLUDING ALL)`
          : 'SET GLOBAL server_id = 77',
      )
      for (const one of [started, web]) {
        await commit(one.send)
        await commit((tx) => one.mail.beginIn(tx, 1))
        expect(await countStatements(one)).toBe(1)
        expect(one.events('databaseUnverified')).toEqual([])
      }
      await expect.poll(() => handled, { timeout: 60_000 }).toHaveLength(6)
    })

    test('a sender may have no other grant than INSERT, and leaves no row that a schema rejects', async () => {
      const { url, rows, commit } = await createDatabase('granted')
      const { node, sender } = service(engine, url, 'shop')
      await sender.redrive('all') // creates the tables
      const validate = async (value) => (value > 0 ? { value } : { issues: [{ message: 'no' }] })
      const schema = { '~standard': { version: 1, vendor: 'test', validate } }
      const amounts = queue(node, 'amounts', { schema })
      await commit(async (tx) => {
        await sender.send(tx, amounts, 1, { id: 'same' })
        await expect(sender.send(tx, amounts, 0, { id: 'same' })).rejects.toMatchObject({
          code: 'schema-mismatch',
        })
      })
      expect(await rows('SELECT message FROM holdfast_outbox')).toEqual([
        { message: expect.stringContaining('"payload":1') },
      ])

      const isPostgres = engine === 'postgres'
      await rows(`CREATE USER web${isPostgres ? " PASSWORD 'secret'" : ''}`)
      await rows('GRANT INSERT ON holdfast_outbox TO web')
      if (isPostgres) await rows('GRANT USAGE ON holdfast_outbox_seq_seq TO web')
      const login = Object.assign(new URL(url), {
        username: 'web',
        password: isPostgres ? 'secret' : '',
      }).href
      const events = []
      const observe = [{ event: (name) => void events.push(name) }]
      const web = holdfast({
        namespace: 'shop',
        database: drivers[engine](login, { migrate: false }),
        observe,
      })
      onTestFinished(() => web.stop({ drainMs: 0 }))
      const tx = await connect(engine, login)
      await tx.query('BEGIN')
      for (const payload of [2, 3])
        await outbox(web, 'events').send(tx, queue(web, 'amounts'), payload)
      await tx.query('COMMIT')
      expect(await rows('SELECT id FROM holdfast_outbox')).toHaveLength(3)
      expect(events).not.toContain('databaseUnverified')
    })
  })
}
