/**
 * `mariadb()` and `mysql()` in the conditions of production: busy pools, unusual options, resets and failovers.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { createConnection, createPool, type Pool } from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { lock } from '../../../src/api/coordination.ts'
import { job } from '../../../src/api/jobs.ts'
import { queue, topic } from '../../../src/api/messaging.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { cutter, engineSuiteWith, mysqlProfile } from '../../../src/api/testing/engines.ts'
import { tellAll } from '../../../src/core/observability/observer.ts'
import { join } from '../../../src/core/sql/join/join.ts'
import type { MysqlEngine } from './conformance.ts'
import { collect, eventually, expectAllWork, serviceOn } from './service.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

/** Cases that share one server. `isShort` leaves out those that mostly wait. */
export function productionCases(engine: MysqlEngine, { isShort = false } = {}): void {
  engineSuite(engine, `in production on ${engine}`, () => {
    let profile: Awaited<ReturnType<typeof mysqlProfile>>
    let root: Pool
    let count = 0
    beforeAll(async () => {
      profile = await mysqlProfile('least-privilege', { engine })
      root = createPool({ uri: profile.ownerUrl, multipleStatements: true })
    })
    afterAll(async () => {
      await root.end()
      await profile.stop()
    })
    async function newDatabase() {
      count += 1
      const name = `shop${count}`
      await root.query(`create database ${name}`)
      const url = profile.ownerUrl.replace(/test$/, name)
      const column = async (sql: string) =>
        (await root.query({ sql, rowsAsArray: true }))[0].map(([value]) => value)
      const tables = () =>
        column(`select table_name from information_schema.tables where table_schema = '${name}'
          and table_type = 'BASE TABLE' and table_name <> 'holdfast_migration'`)
      const onEachTable = async (statement: (table: string) => string) =>
        root.query((await tables()).map((table) => statement(`${name}.${table}`)).join(';'))
      return { name, url, column, tables, onEachTable }
    }

    test('a pool of one that is busy loses no lock and delivers no message twice', async () => {
      const { url } = await newDatabase()
      const [busy, other] = [serviceOn(engine, url, { connectionLimit: 1 }), serviceOn(engine, url)]
      await queue(other.node, 'orders').send('soap')
      await busy.pool.getConnection()
      const held = await lock(busy.node, 'invoice', { ttlMs: 3_000 }).acquire('42')
      const attempts: string[] = []
      const handle = (who: string) => async () => {
        attempts.push(who)
        await sleep(4_500)
      }
      queue(busy.node, 'orders').consume(handle('busy'), { concurrency: 1, ttlMs: 3_000 })
      await busy.node.start()
      await eventually(() => expect(attempts).toEqual(['busy']))
      const orders = queue(other.node, 'orders')
      orders.consume(handle('other'), { concurrency: 1, ttlMs: 3_000 })
      await other.node.start()
      await eventually(async () =>
        expect(await orders.stats()).toMatchObject({ waiting: 0, inFlight: 0 }),
      )
      expect(attempts).toEqual(['busy'])
      expect(held.signal.aborted).toBe(false)
      expect(await lock(other.node, 'invoice', { ttlMs: 10_000 }).tryAcquire('42')).toBeFalsy()
    })

    test('the tables are created at first use, while the pool of one is busy', async () => {
      const { node, pool } = serviceOn(engine, (await newDatabase()).url, { connectionLimit: 1 })
      await pool.getConnection()
      const resize = job(node, 'resize')
      const [held] = await Promise.all([
        lock(node, 'invoice', { ttlMs: 30_000 }).acquire('42'),
        resize.begin({ width: 100 }, { id: 'first' }),
      ])
      expect(held.signal.aborted).toBe(false)
      expect(await resize.stats()).toMatchObject({ waiting: 1 })
    })

    test('options of the pool and of its sessions change nothing, and stay as they are', async () => {
      const service = serviceOn(engine, (await newDatabase()).url, {
        rowsAsArray: true,
        nestTables: true,
        namedPlaceholders: true,
        decimalNumbers: true,
        supportBigNumbers: true,
        bigNumberStrings: true,
        dateStrings: true,
        connectionLimit: 2,
        typeCast: (field) => `cast ${field.string()}`,
      })
      service.pool.pool.on('connection', (connection) => {
        connection.query("set autocommit = 0, sql_safe_updates = 1, sql_mode = 'ANSI'")
      })
      await expectAllWork(service)
      await service.node.stop()
      const sql = 'select @@autocommit + 0, @@sql_safe_updates + 0'
      expect((await service.pool.query({ sql, nestTables: false }))[0]).toEqual([
        ['cast 0', 'cast 1'],
      ])
    })

    test('after the tables were emptied, a message reaches its own queue and topic', async () => {
      const { url, onEachTable } = await newDatabase()
      const web = serviceOn(engine, url)
      const [mails, news] = [queue(web.node, 'mails'), topic(web.node, 'news')]
      await Promise.all([mails.send('old'), news.send('old')])
      await onEachTable((table) => `truncate ${table}`)
      const { node } = serviceOn(engine, url)
      // These get the ids that `web` has cached.
      await Promise.all([queue(node, 'refunds').stats(), topic(node, 'audit').send('other')])
      const got = [
        queue(node, 'refunds'),
        queue(node, 'mails'),
        topic(node, 'audit').group('all'),
        topic(node, 'news').group('all'),
      ].map((source) => collect(source))
      await node.start()
      await Promise.all([mails.send('new'), news.send('new')])
      await eventually(() => expect(got).toEqual([[], ['new'], ['other'], ['new']]))
      expect(web.named('storeEmptied')).toHaveLength(2)
    })

    test('after a restore, a running group gets the entries that reuse lost positions', async () => {
      const { url, onEachTable } = await newDatabase()
      const { node, named } = serviceOn(engine, url)
      const news = topic(node, 'news', { partitions: 1 })
      const got = collect(news.group('all'))
      await node.start()
      await news.send('kept')
      await eventually(() => expect(got).toEqual(['kept']))
      const ofLogs = (statement) => (table) =>
        table.includes('.holdfast_log') ? statement(table) : 'do 0'
      const copyOf = (table) => table.replace('holdfast_', 'copy_')
      await onEachTable(
        ofLogs(
          (one) =>
            `create table ${copyOf(one)} like ${one}; insert into ${copyOf(one)} select * from ${one}`,
        ),
      )
      for (const value of ['lost 1', 'lost 2']) await news.send(value)
      await eventually(() => expect(got).toContain('lost 2'))
      // One statement, so the restore is atomic, and other entries are there before the group looks again.
      const swaps: string[] = []
      await onEachTable(
        ofLogs((one) => {
          swaps.push(`${one} to ${one.replace('holdfast_', 'old_')}, ${copyOf(one)} to ${one}`)
          return 'do 0'
        }),
      )
      await root.query(`rename table ${swaps}`)
      const fresh = ['new 1', 'new 2', 'new 3']
      const sender = topic(serviceOn(engine, url).node, 'news', { partitions: 1 })
      await Promise.all(fresh.map((value) => sender.send(value)))
      await eventually(() => expect(got).toEqual(expect.arrayContaining(fresh)))
      expect(named('storeEmptied')).toHaveLength(1)
    })

    test('unsafe settings are reported at start, and by examine', async () => {
      const { node, driver, named } = serviceOn(engine, (await newDatabase()).url)
      const runtime = nodeRuntime()
      onTestFinished(() => runtime.close())
      const diagnose = () => driver.examine({ runtime, namespace: 'shop', observer: tellAll([]) })
      const unsafe = { setting: 'innodb_flush_log_at_trx_commit', found: '2', severity: 'error' }
      expect(await diagnose()).toEqual(
        expect.arrayContaining([
          expect.objectContaining(unsafe),
          expect.objectContaining({ setting: 'version', severity: 'ok' }),
          expect.objectContaining({ setting: 'tables and procedures', severity: 'warning' }),
        ]),
      )
      const orders = queue(node, 'orders')
      await node.start()
      expect(named('serverSettingUnsafe')).toContainEqual(expect.objectContaining(unsafe))
      await Promise.all([orders.stats(), (await node.port('jobs')).declare('export', 'job')])
      await (await node.port('cache')).read('pages', 'home')
      await (await node.port('registry')).list('')
      await root.query('set global innodb_flush_log_at_trx_commit = 1, global sync_binlog = 1')
      onTestFinished(() =>
        root
          .query('set global innodb_flush_log_at_trx_commit = 2, global sync_binlog = 0')
          .then(() => {}),
      )
      expect((await diagnose()).filter(({ severity }) => severity !== 'ok')).toEqual([])
    })

    test('jobs join transactions that are open together, and keep their ids and debounce keys', async () => {
      const { node, driver } = serviceOn(engine, (await newDatabase()).url)
      const store = await node.port('jobs')
      await store.declare('mail', 'job')
      const plain = {
        input: 'first',
        meta: '{}',
        group: '',
        priority: 0,
        delayMs: 0,
        hasParent: false,
      }
      const addIn = (tx, fields) => join(tx, () => store.addIn('mail', { ...plain, ...fields }))
      const add = (fields) => driver.transaction((tx) => addIn(tx, fields))
      const debounced = (id, delayMs) => ({
        id,
        input: id,
        delayMs,
        debounce: { key: 'k', delayMaxMs: 60_000 },
      })
      const rolledBack = driver.transaction(async (tx) => {
        await addIn(tx, { id: 'a' })
        // At REPEATABLE READ, these would wait if the first one had locked a gap.
        expect(await add({ id: 'b' })).toEqual({ outcome: 'added' })
        expect(await add(debounced('c', 1))).toEqual({ outcome: 'added' })
        const take = { lease: 'L', ttlMs: 60_000, pins: false, after: '', limit: 1 }
        expect((await store.exchange('mail', { writes: [], take })).taken).toMatchObject([
          { id: 'b' },
        ])
        throw new Error('undone')
      })
      await expect(rolledBack).rejects.toThrow('undone')
      expect(await add({ id: 'b', input: 'second' })).toEqual({
        outcome: 'exists',
        input: 'first',
        meta: '{}',
      })
      expect(await add(debounced('d', 60_000))).toEqual({ outcome: 'added' })
      expect(await add(debounced('e', 60_000))).toEqual({ outcome: 'debounced', id: 'd' })
      const move = { to: 'end', inMs: 0, status: 'completed', result: '' } as const
      await store.exchange('mail', { writes: [{ id: 'b', entries: [{ value: 'old' }], move }] })
      expect(await add({ id: 'b', input: 'third' })).toEqual({ outcome: 'added' })
      const stored = await store.get('mail', ['a', 'b', 'c', 'd', 'e'])
      expect(stored.map(({ id, input }) => `${id} ${input}`).sort()).toEqual([
        'b third',
        'c c',
        'd e',
      ])
      expect(await store.journal('mail', 'b', 0, 9)).toEqual([])
    })

    if (isShort) return

    test('plain sends and reads do not wait for the locks of other writers', async () => {
      const { url } = await newDatabase()
      const { node, driver } = serviceOn(engine, url)
      const [orders, news] = [queue(node, 'orders'), topic(node, 'news')]
      await Promise.all([orders.send('one'), news.send('one')])
      const group = news.group('all')
      await group.stats()
      await driver.transaction(async (tx) => {
        await tx.query('select 1 from holdfast_queue, holdfast_log for update')
        await (await node.port('queues')).publish('orders', { id: 'two', body: '2' })
        expect(await group.stats()).toMatchObject({ waiting: 1 })
      })
    })

    test('a worker continues after the tables of jobs were dropped', async () => {
      const { name, url, tables } = await newDatabase()
      const { node, named } = serviceOn(engine, url)
      const echo = job(node, 'echo')
      echo.consume((value) => value, { concurrency: 1 })
      await node.start()
      await echo.wait((await echo.begin('old')).id)
      // In one statement, because the worker would create the first tables again before the last are dropped.
      const dropped = (await tables()).filter((table) => table.startsWith('holdfast_job'))
      await root.query(`drop table ${dropped.map((table) => `${name}.${table}`).join(', ')}`)
      expect(await echo.wait((await echo.begin('new')).id)).toMatchObject({ result: 'new' })
      expect(named('storeEmptied')).not.toEqual([])
    })

    test('tables that were dropped are created again', async () => {
      const { url, onEachTable } = await newDatabase()
      const { node, named } = serviceOn(engine, url)
      const orders = queue(node, 'orders')
      await orders.send('old')
      await onEachTable((table) => `drop table ${table}`)
      await orders.send('new')
      expect(await orders.stats()).toMatchObject({ waiting: 1 })
      expect(named('storeEmptied')).not.toEqual([])
    })

    test('a limit on connections makes a call unavailable, not invalid', async () => {
      const { name, url } = await newDatabase()
      await root.query(`create user few@'127.0.0.1' with max_user_connections 1;
        grant all on ${name}.* to few@'127.0.0.1'`)
      await queue(serviceOn(engine, url).node, 'orders').stats()
      const limited = url.replace('root@', 'few@')
      const { node, pool } = serviceOn(engine, limited, { connectionLimit: 1 })
      const other = await createConnection(limited)
      const orders = queue(node, 'orders')
      await expect(orders.send('refused')).rejects.toMatchObject({ outcome: 'not-applied' })
      await other.end()
      await eventually(() => orders.stats())
      // The server refuses the spare connections, so these take turns on the pool.
      await Promise.all([pool.query('do sleep(0.2)'), orders.send('one'), orders.stats()])
      expect(await orders.stats()).toMatchObject({ waiting: 1 })
    })

    test('connections that went silent are replaced', async () => {
      const { url } = await newDatabase()
      await using path = await cutter(url)
      await using address = await cutter(path.url)
      const { node } = serviceOn(engine, address.url, { connectionLimit: 3 })
      const orders = queue(node, 'orders')
      await Promise.all([orders.send('before'), orders.stats(), orders.stats()])
      path.hold()
      address.moveTo(url, { keepsConnections: true })
      await sleep(5_100)
      await orders.send('after')
      expect(await orders.stats()).toMatchObject({ waiting: 2 })
      await node.stop()
    })

    test('idle consumers and repeated declarations use up no counter', async () => {
      const { name, url, tables } = await newDatabase()
      const counters = async () => {
        const shown = await Promise.all(
          (await tables()).map((table) => root.query(`show create table ${name}.${table}`)),
        )
        return shown.map(([[row]]) => /AUTO_INCREMENT=\d+/.exec(row['Create Table'])?.[0])
      }
      async function runService(): Promise<void> {
        const { node } = serviceOn(engine, url)
        collect(queue(node, 'orders'), { ttlMs: 1_000 })
        collect(topic(node, 'news').group('all'), { ttlMs: 1_000 })
        await node.start()
        await sleep(2_000)
        await node.stop()
      }
      await queue(serviceOn(engine, url).node, 'orders').stats()
      await runService()
      const before = await counters()
      await runService()
      expect(await counters()).toEqual(before)
    })

    test('either driver works on this server', async () => {
      const other = engine === 'mariadb' ? 'mysql' : 'mariadb'
      await expectAllWork(serviceOn(other, (await newDatabase()).url))
    })

    test('everything works on a server with unusual defaults', async () => {
      const unusual = await mysqlProfile('unusual-defaults', { engine })
      onTestFinished(() => unusual.stop())
      await expectAllWork(serviceOn(engine, unusual.url))
    })

    test('after a failover behind one address, everything continues on the new primary', async () => {
      const pair = await mysqlProfile('failover', { engine })
      onTestFinished(() => pair.stop())
      const { node } = serviceOn(engine, pair.url)
      const [orders, news] = [queue(node, 'orders'), topic(node, 'news', { partitions: 1 })]
      const [ordered, read] = [collect(orders), collect(news.group('all'))]
      await node.start()
      await news.send('first')
      const insert = (id: number) => (tx) => tx.query(`insert into note values (${id})`)
      const user = serviceOn(engine, pair.url, { connectionLimit: 1 })
      await user.pool.query('create table note (id int primary key)')
      await pair.stopReplication()
      for (const value of ['lost 1', 'lost 2'])
        await Promise.all([news.send(value), orders.send(value)])
      await eventually(() => expect([ordered.at(-1), read.at(-1)]).toEqual(['lost 2', 'lost 2']))
      await pair.failOver()

      // The service only reads from now on, so no refused write of its own tells it of the failover.
      const sender = serviceOn(engine, pair.url).node
      const fresh = ['new 1', 'new 2', 'new 3']
      for (const value of fresh) {
        await topic(sender, 'news', { partitions: 1 }).send(value)
        await queue(sender, 'orders').send(value)
      }
      await eventually(() => expect(read).toEqual(expect.arrayContaining(fresh)))
      await eventually(() => expect(ordered).toEqual(expect.arrayContaining(fresh)))
      await (await lock(node, 'invoice', { ttlMs: 10_000 }).acquire('42')).release()
      await expect(user.driver.transaction(insert(1))).rejects.toThrow('read-only')
      await user.driver.transaction(insert(1))
    })
  })
}
