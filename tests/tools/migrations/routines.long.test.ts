/** Tables and routines across releases: an upgraded store equals a new one, and the previous release works on both. */

import { spawnSync } from 'node:child_process'
import { describe, expect, onTestFinished, test } from 'vitest'
import { migrate, pendingMigrations } from '../../../src/api/migrations.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { end, ids, newJob, takeOf } from '../../drivers/mysql-family/jobs.ts'
import { loadDump } from '../../golden/dumps.mjs'
import { commandOf, importEntry } from '../../golden/entry-point.mjs'
import { expectedOf } from '../../golden/expected.mjs'
import { kindsOf } from '../../golden/program/kinds.mjs'
import {
  appTables,
  builtRelease,
  newStore,
  project,
  releases,
  runProgram,
  runSql,
} from '../../golden/stores.mjs'
import { databasesOn, driverAt } from './servers.ts'

const engines = ['mariadb', 'mysql', 'postgres'] as const

const engineSuite = engineSuiteWith(describe, { controlled: true })
const [previousVersion, previousCommit] = Object.entries(releases).at(-1)
const previous = () => builtRelease(previousCommit)

function migrateWith(build: string, ...args: string[]) {
  const main = commandOf(build)
  const { status, stdout, stderr } = spawnSync(process.execPath, [main, 'migrate', ...args], {
    encoding: 'utf8',
  })
  return { status, output: stdout + stderr }
}

/** A collation that is not binary is the default of the server that wrote the dump. */
const mysqlCatalog = {
  tables: `SELECT table_name, table_type, engine, row_format FROM information_schema.tables
    WHERE table_schema = DATABASE() AND table_name LIKE 'holdfast%' ORDER BY 1`,
  columns: `SELECT table_name, ordinal_position, column_name, column_type, is_nullable, column_default, extra,
      IF(collation_name LIKE '%bin', collation_name, NULL) AS collation_name
    FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name LIKE 'holdfast%' ORDER BY 1, 2`,
  indexes: `SELECT table_name, index_name, seq_in_index, column_name, non_unique FROM information_schema.statistics
    WHERE table_schema = DATABASE() AND table_name LIKE 'holdfast%' ORDER BY 1, 2, 3`,
  routines: `SELECT routine_name AS name, md5(routine_definition) AS digest, security_type, sql_mode
    FROM information_schema.routines WHERE routine_schema = DATABASE() ORDER BY 1`,
}

/**
 * A function with a fixed name may differ in comments and layout, which the digest ignores. The dumps also hold the
 * tables of shards and captured changes, whose triggers a new store lacks.
 */
const postgresCatalog = {
  tables: `select relname, relkind, relpersistence, reloptions from pg_class
    where relname like 'holdfast%' and pg_table_is_visible(oid) order by 1`,
  columns: `select table_name, ordinal_position, column_name, udt_name, is_nullable, column_default, is_identity,
      collation_name
    from information_schema.columns where table_schema = 'public' and table_name like 'holdfast%' order by 1, 2`,
  indexes: `select indexdef from pg_indexes where schemaname = 'public' and tablename like 'holdfast%' order by 1`,
  triggers: `select pg_get_triggerdef(oid) from pg_trigger
    where not tgisinternal and tgrelid::regclass::text like 'holdfast%' order by 1`,
  sequenceOwners: `select pg_get_serial_sequence('holdfast_job', 'seq') as jobs,
      pg_get_serial_sequence('holdfast_queue_message', 'position') as queues
    where to_regclass('holdfast_job') is not null`,
  routines: `select proname as name, md5(regexp_replace(pg_get_functiondef(oid), '--[^\\n]*|\\s', '', 'g')) as digest
    from pg_proc where proname like 'holdfast%' and pg_function_is_visible(oid) order by 1`,
}

/** For each engine, the queries that describe a database. `routines` must select a `name`. */
const catalogs = { mariadb: mysqlCatalog, mysql: mysqlCatalog, postgres: postgresCatalog }

async function describeStore(store) {
  const description = {}
  for (const [part, query] of Object.entries(catalogs[store.engine])) {
    description[part] = await runSql(store, query)
  }
  return description
}

async function emptyStore(engine) {
  const store = await newStore(engine)
  onTestFinished(store.stop)
  return store
}

/** MySQL has no dumps, so the release creates its schema itself. */
async function storeOf(version, engine) {
  const store = await emptyStore(engine)
  if (engine === 'mysql') {
    expect(migrateWith(builtRelease(releases[version]), store.address.url)).toMatchObject({
      status: 0,
    })
  } else {
    await loadDump(version, store)
  }
  return store
}

/** The reader of these expects a dump, and prepares their transactions again. */
const preparedKinds = ['atomic commits in doubt', 'remote XA branches in doubt']

/** Lets this build store every other kind of thing that the previous release knows, with work in flight. */
async function fill(store, webhookPort: number) {
  await runSql(store, appTables)
  await migrate(driverAt(store.engine, store.address.url), { stores: false })
  const only = Object.keys(await kindsOf(previousVersion)).filter(
    (name) => !preparedKinds.includes(name),
  )
  const facts = await runProgram(project, 'write', store, {
    release: previousVersion,
    webhookPort,
    only,
  })
  return { facts, writtenAtMs: Date.now(), release: previousVersion }
}

/** The previous release cannot read the snapshot of a `Set`, so it replays the events. */
const expectedByPrevious = (facts) => ({
  ...expectedOf(facts),
  'snapshots with the version of their events, and a codec': ['read'],
})

/** In a store that lacks its routines, the previous release runs its baseline again, which empties the list of migrations. */
const forgottenByPrevious = ['stores/queue-digests']

/** Opens the ports of a build on a database. */
async function openNode(build: string, engine, url: string, options?) {
  const { holdfast } = await importEntry(build, '')
  const drivers = await importEntry(build, `drivers/${engine}`)
  const events: string[] = []
  const node = holdfast({
    namespace: 'shop',
    otherwise: drivers[engine](url, options),
    observe: [{ event: (name) => events.push(name) }],
  })
  onTestFinished(() => node.stop())
  return { node, events }
}

/** One node takes a lock that the other then cannot get. Returns its token. */
async function excludes(holder, rival, id: string): Promise<bigint> {
  const [held, refused] = [await holder.port('leases'), await rival.port('leases')]
  const request = { name: 'shared', ttlMs: 60_000 }
  const { lease } = await held.acquire({ ...request, attemptId: `holder-${id}` })
  expect((await refused.acquire({ ...request, attemptId: `rival-${id}` })).lease).toBeUndefined()
  await held.release(lease)
  return lease.token
}

async function handsOverJob(sender, worker, id: string): Promise<void> {
  const [adding, taking] = [await sender.port('jobs'), await worker.port('jobs')]
  await adding.add('report', [newJob(id)])
  const { taken } = await taking.exchange('report', { writes: [], take: takeOf(9) })
  expect(ids(taken)).toEqual([id])
  await taking.exchange('report', { writes: [end(id)] })
  expect(await adding.get('report', [id])).toMatchObject([{ status: 'completed' }])
}

async function deadLetters(sender, consumer, id: string): Promise<void> {
  const [sending, receiving] = [await sender.port('queues'), await consumer.port('queues')]
  await sending.publish('mail', { id, body: '' })
  const receipts: string[] = []
  const receiver = { delivered: ({ receipt }) => receipts.push(receipt), lost() {} }
  const inflow = receiving.receive('mail', { inFlightMax: 1, ttlMs: 60_000 }, receiver)
  await expect.poll(() => receipts).toHaveLength(1)
  expect(await inflow.settle(receipts[0], { outcome: 'dead', reason: 'test' })).toBe('settled')
  await inflow.stop()
}

for (const engine of engines) {
  engineSuite(engine, `routines on ${engine}`, () => {
    const newDatabase = databasesOn(engine)
    const webhookPort = 9_670 + engines.indexOf(engine)
    // Release 0.2 had no driver for MySQL.
    const versions = Object.keys(releases).filter(
      (version) => engine !== 'mysql' || version !== '0.2',
    )

    test.each(versions)(
      'a store of %s ends equal to a new one, and keeps its routines',
      async (version) => {
        const fresh = await newDatabase()
        await migrate(driverAt(engine, fresh.url))
        const expected = await describeStore(fresh)
        const store = await storeOf(version, engine)
        const before = await describeStore(store)
        const driver = driverAt(engine, store.address.url)
        await migrate(driver)

        const after = await describeStore(store)
        expect({ ...after, routines: [] }).toEqual({ ...expected, routines: [] })
        // A function with a fixed name is in both, and must end as in a new store.
        const routines = new Map(
          [...before.routines, ...expected.routines].map((one) => [one.name, one]),
        )
        // A dump does not hold the mode in which a procedure was created, and this one only serves its own migration.
        const helper = before.routines.find(({ name }) => name === 'holdfast_job_add_columns')
        if (helper) routines.get(helper.name).sql_mode = helper.sql_mode
        expect(new Map(after.routines.map((one) => [one.name, one]))).toEqual(routines)
        expect(await pendingMigrations(driver)).toEqual([])
      },
    )

    test('the previous release needs no migration after a rollback, and reads what this one wrote', async () => {
      const store = await emptyStore(engine)
      expect(migrateWith(previous(), store.address.url)).toMatchObject({ status: 0 })
      const written = await fill(store, webhookPort)
      expect(migrateWith(previous(), store.address.url, '--check')).toEqual({
        status: 0,
        output: 'up to date\n',
      })
      expect(await runProgram(previous(), 'read', store, written)).toEqual(
        expectedByPrevious(written.facts),
      )
    })

    test('the previous release adds its routines to a store that this one created, and loses nothing', async () => {
      const store = await emptyStore(engine)
      const written = await fill(store, webhookPort)
      expect(await runProgram(previous(), 'read', store, written)).toEqual(
        expectedByPrevious(written.facts),
      )
      const pending = await pendingMigrations(driverAt(engine, store.address.url), { tables: [] })
      expect(pending.filter((name) => /^(stores|jobs)\//.test(name))).toEqual(forgottenByPrevious)
    })

    test.each(['new', ...versions.slice(0, -1)])(
      'after this release has migrated a store (%s), the previous one knows what it lacks',
      async (version) => {
        const store = await (version === 'new' ? emptyStore(engine) : storeOf(version, engine))
        const { url } = store.address
        await migrate(driverAt(engine, url))
        const { node } = await openNode(previous(), engine, url, { migrate: false })
        // It either refuses and names the command, or falls back to the routines that the store has.
        const firstUse = node
          .port('leases')
          .then((leases) => leases.acquire({ name: 'a', attemptId: 'a', ttlMs: 10_000 }))
        await firstUse.catch((error) => expect(error.message).toContain('holdfast migrate'))

        expect(migrateWith(previous(), url)).toMatchObject({ status: 0 })
        const own = await newDatabase()
        migrateWith(previous(), own.url)
        const namesIn = async (one) => (await describeStore(one)).routines.map(({ name }) => name)
        expect(await namesIn(store)).toEqual(expect.arrayContaining(await namesIn(own)))
        const pending = await pendingMigrations(driverAt(engine, url))
        expect(pending).toEqual(version === 'new' ? forgottenByPrevious : [])
        await migrate(driverAt(engine, url))
        expect(await pendingMigrations(driverAt(engine, url))).toEqual([])
      },
    )

    test.each(['previous first', 'current first', 'at once'])(
      'both releases share locks, jobs and the order of dead letters, started %s',
      async (order) => {
        const { url } = await newDatabase()
        const sides = [
          await openNode(previous(), engine, url),
          await openNode(project, engine, url),
        ]
        const start = async ({ node }) => {
          await (await node.port('leases')).read('start')
          await (await node.port('jobs')).declare('report', 'job')
        }
        if (order !== 'at once') await start(sides[order === 'previous first' ? 0 : 1])
        await Promise.all(sides.map(start))

        const turns = [sides, sides.toReversed(), sides, sides.toReversed()].map((pair) =>
          pair.map(({ node }) => node),
        )
        const tokens = []
        for (const [turn, [one, other]] of turns.entries()) {
          tokens.push(await excludes(one, other, `${turn}`))
          await handsOverJob(one, other, `${turn}`)
          await deadLetters(one, other, `${turn}`)
        }
        expect(tokens.slice(1).every((token, index) => token > tokens[index])).toBe(true)
        for (const { node } of sides) {
          const letters = await (await node.port('queues')).inspection.deadLetters('mail', {
            limit: 10,
          })
          expect(letters.map(({ message }) => message.id)).toEqual(['0', '1', '2', '3'])
          expect(new Set(letters.map(({ position }) => position)).size).toBe(4)
        }
        expect(sides.flatMap(({ events }) => events)).not.toContain('storeEmptied')
      },
    )
  })
}
