/** Postgres as it is hosted: poolers, schemas, roles, busy pools, failovers and restores, through the public API. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { dirname, join } from 'node:path'
import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { gaplessSequence, lock } from '../../../src/api/coordination.ts'
import { cache } from '../../../src/api/data.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { outbox, queue, topic } from '../../../src/api/messaging.ts'
import { migrate, migrationSql } from '../../../src/api/migrations.ts'
import { silentObserver } from '../../../src/api/observability.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, postgresProfile } from '../../../src/api/testing/engines.ts'
import { postgresStoreSchema } from '../../../src/drivers/postgres/server/schema.ts'
import { holdfast } from '../../../src/index.ts'
import { enginePath } from '../../../src/testing/engines/availability.ts'
import { eventually } from './fixture.ts'
import { clients } from './profiles.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

/** Ends with the test, in reverse order. */
async function started(name, settings = {}) {
  const profile = await postgresProfile(name, { settings })
  onTestFinished(() => profile.stop())
  async function ask(text: string) {
    const client = new pg.Client(profile.ownerUrl)
    await client.connect()
    return (await client.query(text).finally(() => client.end())).rows
  }
  return { ...profile, ask }
}

function nodeOn(driver) {
  const events: Record<string, unknown>[] = []
  const event = (name, fields) => void events.push({ name, ...fields })
  const node = holdfast({ namespace: 'shop', otherwise: driver, observe: [{ event }] })
  onTestFinished(() => node.stop())
  return { node, events, names: () => events.map(({ name }) => name) }
}

function clientOf(name: string, url: string, max?: number) {
  const { client, end } = clients[name](url, max)
  onTestFinished(end)
  return client
}

function consumed(source, options = {}) {
  const got: unknown[] = []
  const consumer = source.consume((one) => void got.push(one), { concurrency: 1, ...options })
  return Object.assign(() => got, { stop: () => consumer.stop() })
}

async function diagnosed(driver) {
  const runtime = nodeRuntime()
  const findings = await driver.examine({ runtime, namespace: 'shop', observer: silentObserver })
  await runtime.close()
  return Object.fromEntries(findings.map((one) => [one.setting, one]))
}

const burnXids = (count: number) =>
  `do $$ begin set synchronous_commit = off; for i in 1..${count} loop perform pg_current_xact_id(); commit; end loop; end $$`

for (const name of Object.keys(clients)) {
  engineSuite(['postgres', 'pgbouncer'], `hosted Postgres over ${name}`, () => {
    test('behind PgBouncer, serializable and in a schema, features work and public stays empty', async () => {
      const { url, ask } = await started('pooled', {
        default_transaction_isolation: 'serializable',
      })
      const client = clientOf(name, url)
      const { node, names } = nodeOn(postgres(client, { schema: 'holdfast', pollMs: 50 }))
      const [orders, events] = [queue(node, 'orders'), topic(node, 'events', { partitions: 2 })]
      const [gotOrders, gotEvents] = [consumed(orders), consumed(events.group('billing'))]
      const [mail, numbers] = [outbox(node, 'mail'), gaplessSequence(node, 'invoice')]
      const invoices = lock(node, 'invoice', { ttlMs: 60_000 })
      const prices = cache(node, 'prices', { freshMs: 60_000, load: async (key) => `${key}!` })
      await node.start()

      const odd = "it's $1 \\' holdfast_queue -- \u{1F9FC}"
      const work = async (tx) => {
        await numbers.next(tx)
        await mail.send(tx, orders, odd)
      }
      await (name === 'pg' ? postgres(client).transaction(work) : client.begin(work))
      await events.send(odd)
      let count = 0
      await Promise.all([1, 2, 3, 4].map(() => invoices.run('42', async () => void count++)))
      expect([count, await prices.get(odd)]).toEqual([4, `${odd}!`])
      await eventually(() => [gotOrders(), gotEvents()]).toEqual([[odd], [odd]])
      await eventually(names).toContain('notificationsUnavailable')
      expect(names()).not.toContain('backgroundFailed')
      expect(
        await ask(`select relname from pg_class where relnamespace = 'public'::regnamespace
          union all select proname from pg_proc where pronamespace = 'public'::regnamespace`),
      ).toEqual([])
    })

    test('with its only connection busy, a consumer keeps its message and sends go on', async () => {
      const { url, occupy, ask } = await started('busy-pool')
      const client = clientOf(name, url, 1)
      const { node } = nodeOn(postgres(client))
      const orders = queue(node, 'orders')
      const handled = new AbortController()
      orders.consume(() => once(handled.signal, 'abort'), { concurrency: 1, ttlMs: 4_000 })
      onTestFinished(await occupy(client))
      await node.start()
      await orders.send('soap')
      const beats = new Set()
      await eventually(async () => {
        const rows = await ask('select alive_until from holdfast_queue_consumer where has_messages')
        for (const row of rows) beats.add(row.alive_until.getTime())
        return beats.size
      }).toBeGreaterThan(1)
      handled.abort()
      await eventually(() => ask('select id from holdfast_queue_message')).toEqual([])
    })

    test('connections to a server that has become read-only are replaced, with a warning', async () => {
      const { url, ask } = await started('busy-pool')
      const { node, events } = nodeOn(postgres(clientOf(name, url)))
      const orders = queue(node, 'orders')
      const got = consumed(orders)
      await node.start()
      await ask('alter system set default_transaction_read_only = on')
      await ask('select pg_reload_conf()')
      const failed = () =>
        events.filter((one) => one.name === 'backgroundFailed').map((one) => one.task)
      await eventually(failed).toContain('the LISTEN connection to Postgres')
      await expect(orders.send('refused')).rejects.toMatchObject({ outcome: 'not-applied' })
      expect(failed()).toContain('a connection to Postgres')
      // Only sessions that begin from now on can write.
      await ask(
        'begin read write; alter database postgres set default_transaction_read_only = off; commit',
      )
      await eventually(() => orders.send('soap').then(() => 'sent', String)).toBe('sent')
      await eventually(got).toEqual(['soap'])
    })
  })
}

engineSuite(['postgres', 'pgbouncer'], 'hosted Postgres', () => {
  test('`direct` brings notifications and advisory locks behind a pooler, and must be the same database', async () => {
    const { url, ownerUrl, ask } = await started('pooled')
    const start = (options) => {
      const { node } = nodeOn(postgres(url, { locks: 'advisory', pollMs: 60_000, ...options }))
      const invoices = lock(node, 'invoice', { ttlMs: 60_000 })
      const got = consumed(queue(node, 'orders'))
      return node.start().then(() => ({ invoices, got }))
    }
    await expect(start({})).rejects.toThrow(/transaction mode.*option `direct`/)
    await expect(start({ direct: ownerUrl.replace(/postgres$/, 'template1') })).rejects.toThrow(
      /`direct` of postgres\(\) leads to the database template1/,
    )
    const { invoices } = await start({ direct: ownerUrl })
    expect(await invoices.run('42', () => 'held')).toBe('held')
    expect((await diagnosed(postgres(url, { direct: ownerUrl }))).pooler.severity).toBe('ok')
    await eventually(() =>
      ask(
        "select 1 from pg_stat_activity where query like '%as readonly' or query like 'listen \"%'",
      ),
    ).not.toEqual([])
  })

  test('a transaction does not return a read-only connection to the pool', async () => {
    const pool = clientOf('pg', (await started('busy-pool')).url, 1)
    const write = () => postgres(pool).transaction((tx) => tx.query('create table till ()'))
    await pool.query('set default_transaction_read_only = on')
    await expect(write()).rejects.toMatchObject({ code: '25006' })
    await expect(write()).resolves.toMatchObject({ command: 'CREATE' })
  })

  test('a group gets what is sent after a failover that lost messages which it had read', async () => {
    const { url, ask, stopReplication, failOver } = await started('failover')
    const { node } = nodeOn(postgres(url))
    const events = topic(node, 'events', { partitions: 1 })
    const got = consumed(events.group('billing'))
    await node.start()
    await events.send('first')
    await eventually(got).toEqual(['first'])
    await stopReplication()
    await ask(burnXids(500))
    await events.send('lost')
    await eventually(got).toContain('lost')
    await failOver()
    // As release 0.2 appends.
    await ask(`insert into holdfast_log_entry (log, partition, id, headers, body)
      select log, partition, 'old-' || n, headers, replace(body, 'first', 'old ' || n)
      from holdfast_log_entry, generate_series(1, 2) n`)
    await eventually(() => events.send('new').then(() => 'sent', String)).toBe('sent')
    await eventually(got).toEqual(expect.arrayContaining(['old 1', 'old 2', 'new']))
  })

  test('a group continues where it was after a dump and a restore into a new server', async () => {
    const [old, fresh] = await Promise.all([started('busy-pool'), started('busy-pool')])
    await old.ask(burnXids(2_000))
    const before = nodeOn(postgres(old.url)).node
    const sent = topic(before, 'events', { partitions: 1 })
    const handled = consumed(sent.group('billing'))
    await before.start()
    await sent.send('handled')
    await eventually(handled).toEqual(['handled'])
    await handled.stop()
    await sent.send('waiting')
    await before.stop()
    const program = (file) => join(dirname(enginePath('postgres')), file)
    const input = execFileSync(program('pg_dump'), [old.url])
    execFileSync(program('psql'), ['-q1', '-v', 'ON_ERROR_STOP=1', fresh.url], { input })

    const { node } = nodeOn(postgres(fresh.url))
    const events = topic(node, 'events', { partitions: 1 })
    const got = consumed(events.group('billing'), { ttlMs: 1_000 })
    await node.start()
    await events.send('new')
    await eventually(got).toEqual(['waiting', 'new'])
    // Neither heartbeats nor declarations have used up an id. The group has a second row, as a holder.
    const ids =
      "select last_value::int as last from pg_sequences where sequencename ~ '^holdfast_log(_group)?_id'"
    expect(await fresh.ask(ids)).toEqual([{ last: 2 }, { last: 1 }])
  })

  test('after the tables were emptied, messages reach their own queue and topic, and it is reported', async () => {
    const { url, ask } = await started('busy-pool')
    const web = nodeOn(postgres(url))
    const [mails, news] = [queue(web.node, 'mails'), topic(web.node, 'news', { partitions: 1 })]
    await Promise.all([mails.send('old'), news.send('old')])
    await ask(
      'truncate holdfast_queue, holdfast_queue_message, holdfast_log, holdfast_log_entry restart identity',
    )
    const { node } = nodeOn(postgres(url))
    const [refunds, alerts] = [queue(node, 'refunds'), topic(node, 'alerts', { partitions: 1 })]
    await Promise.all([refunds.stats(), alerts.group('all').stats()])
    await Promise.all([mails.send('mail'), news.send('item')])
    expect(
      await ask(`select name from holdfast_queue q join holdfast_queue_message m on m.queue = q.id
        union all select name from holdfast_log l join holdfast_log_entry e on e.log = l.id`),
    ).toEqual([{ name: 'shop:mails' }, { name: 'shop:news' }])
    expect(web.names().filter((name) => name === 'storeEmptied')).toHaveLength(2)
    await ask('drop table holdfast_queue_message')
    await expect(mails.send('mail')).rejects.toMatchObject({ code: 'unavailable' })
  })

  test('a role without DDL rights is refused on unmigrated tables, and runs on a printed script without a warning', async () => {
    const { url, ownerUrl, ask } = await started('least-privilege')
    async function warningsOf(options) {
      const { node, events } = nodeOn(postgres(url, options))
      const news = topic(node, 'news', { partitions: 1 })
      const got = consumed(news.group('all'))
      await node.start()
      await news.send('item')
      await eventually(got).toEqual(['item'])
      return events
        .filter(({ name }) => name === 'serverSettingUnsafe')
        .map(({ setting }) => setting)
    }
    expect((await diagnosed(postgres(url))).migrations.severity).toBe('error')
    await ask(`${postgresStoreSchema.baseline.postgres.join(';')};
      grant select, insert, update, delete on all tables in schema public to app`)
    await expect(warningsOf({})).rejects.toMatchObject({
      code: 'configuration',
      message: expect.stringMatching(/stores\/topic-positions is pending.*npx holdfast migrate/),
    })

    await ask(await migrationSql('postgres', { schema: 'jobs', grant: 'app' }))
    expect(await migrate(postgres(ownerUrl, { schema: 'jobs' }))).toEqual([])
    expect(await warningsOf({ schema: 'jobs' })).toEqual([])
    const findings = await diagnosed(postgres(url, { schema: 'jobs' }))
    expect(Object.values(findings).filter(({ severity }) => severity !== 'ok')).toEqual([])
  })

  test('sends survive a crash where synchronous_commit is off, and unsafe settings are reported', async () => {
    const settings = { synchronous_commit: 'off', wal_writer_delay: '10s', full_page_writes: 'off' }
    const { url, server } = await started('busy-pool', settings)
    const { node, events } = nodeOn(postgres(url))
    const orders = queue(node, 'orders')
    for (let count = 0; count < 10; count += 1) await orders.send(count)
    await server.kill()
    await server.restart()
    await eventually(() => orders.stats().then(({ waiting }) => waiting, String)).toBe(10)
    expect(events.filter(({ name }) => name === 'serverSettingUnsafe')).toMatchObject([
      { driver: 'postgres', setting: 'synchronous_commit', found: 'off' },
      { setting: 'full_page_writes' },
    ])
  })
})
