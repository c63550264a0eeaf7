/** Migrations on real Postgres, MariaDB and MySQL: races, crashes, locks, printed SQL, and a role without DDL permissions. */

import { describe, expect, onTestFinished, test } from 'vitest'
import { lock } from '../../../src/api/coordination.ts'
import { inbox, outbox } from '../../../src/api/messaging.ts'
import { migrate, migrationSql, pendingMigrations } from '../../../src/api/migrations.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { procedureName } from '../../../src/drivers/mysql-family/schema.ts'
import { routineNames } from '../../../src/drivers/postgres/connection/statements.ts'
import { holdfast } from '../../../src/index.ts'
import { expectedOf } from '../../golden/expected.mjs'
import { kindsOf } from '../../golden/program/kinds.mjs'
import { appTables, project, runProgram, runSql } from '../../golden/stores.mjs'
import { becomeLaterRelease, sampleNames } from './sample.ts'
import { databasesOn, driverAt, holdfastCommand, sqlEngines } from './servers.ts'

const outboxMigrations = (engine) =>
  ['baseline', ...(engine === 'postgres' ? ['commit-trigger'] : []), 'target-index'].map(
    (name) => `outbox/${name}`,
  )

const engineSuite = engineSuiteWith(describe, { controlled: true })

/** Starts a node that uses the stores and two joined tables. */
async function serve(driver) {
  const node = holdfast({ namespace: 'shop', otherwise: driver, database: driver, observe: [] })
  try {
    outbox(node, 'mail')
    inbox(node, 'billing')
    await node.start()
    await lock(node, 'invoice', { ttlMs: 10_000 }).run('42', async () => {})
  } finally {
    await node.stop()
  }
}

async function openTransaction(driver, statement) {
  const session = await driver.session()
  await session.ask('BEGIN')
  await session.ask(statement)
  let isOpen = true
  const end = () => {
    if (isOpen) session.release(false)
    isOpen = false
  }
  onTestFinished(end)
  return end
}

for (const engine of sqlEngines) {
  engineSuite(engine, `migrations on ${engine}`, () => {
    const newDatabase = databasesOn(engine)
    const recorded = async ({ sql }) =>
      (await sql("SELECT schema_name, name FROM holdfast_migration WHERE name LIKE 'sample%'"))
        .map((row) => `${row.schema_name}/${row.name}`)
        .sort()

    test('processes that start together create and migrate an empty database', async () => {
      const database = await newDatabase()
      becomeLaterRelease()
      await Promise.all([1, 2, 3, 4].map(() => serve(driverAt(engine, database.url))))
      expect(await recorded(database)).toEqual(sampleNames.toSorted())
      await database.sql('SELECT sample FROM holdfast_queue_message')
    })

    test('a process ignores migrations that it does not know', async () => {
      const database = await newDatabase()
      const revert = becomeLaterRelease()
      await migrate(driverAt(engine, database.url))
      revert()
      await serve(driverAt(engine, database.url, { migrate: false }))
      expect(await recorded(database)).toEqual(sampleNames.toSorted())
    })

    test('a migration that was interrupted is completed by the next process', async () => {
      const database = await newDatabase()
      const driver = driverAt(engine, database.url)
      becomeLaterRelease()
      const script = await migrationSql(engine, { tables: ['outbox'] })
      // The script has the driver's statements, so each of these prefixes is what a crash can leave.
      const ends =
        engine === 'postgres'
          ? /(END \$holdfast\$|\(sample\));\n/g
          : /(DELIMITER |(instant|none|INT));\n/g
      const cuts = [...script.matchAll(ends)].map((found) => found.index + found[0].length)
      for (const cutoff of [...cuts.slice(0, 3), ...cuts.slice(-3)]) {
        const crashed = await newDatabase()
        crashed.script(script.slice(0, cutoff))
        await serve(driverAt(engine, crashed.url))
        expect(await recorded(crashed)).toEqual(sampleNames.toSorted())
      }
      await migrate(driver)
      await database.sql('DROP TABLE holdfast_outbox')
      expect(await migrate(driver)).toEqual([...outboxMigrations(engine), 'outbox/sample-column'])
      await database.sql('SELECT sample FROM holdfast_outbox')
    })

    test('behind a long transaction a migration lets other queries pass, and reports that it waits', async () => {
      const database = await newDatabase()
      const driver = driverAt(engine, database.url)
      await migrate(driver)
      becomeLaterRelease()
      const end = await openTransaction(driver, 'SELECT * FROM holdfast_queue_message')
      await expect(migrate(driver, { waitMs: 0 })).rejects.toMatchObject({
        code: 'busy',
        message: expect.stringContaining('stores/sample-column'),
      })
      const events = []
      const migrating = migrate(driver, { observe: [{ event: (name) => events.push(name) }] })
      // Without a lock timeout these would queue behind the migration until the transaction ends.
      while (events.length < 2) await database.sql('SELECT * FROM holdfast_queue_message')
      expect(events).toEqual(['migrationDelayed', 'migrationDelayed'])
      end()
      expect(await migrating).toEqual(sampleNames)
    })

    test('with migrate: false a pending migration is an error, and nothing is created', async () => {
      const database = await newDatabase()
      const driver = driverAt(engine, database.url, { migrate: false })
      const before = await pendingMigrations(driver)
      const refusal = {
        code: 'configuration',
        message: expect.stringContaining('npx holdfast migrate'),
      }
      await expect(serve(driver)).rejects.toMatchObject(refusal)
      expect(await pendingMigrations(driver)).toEqual(before)
      await migrate(driver, { tables: ['outbox'] })
      await expect(serve(driver)).rejects.toThrow('inbox/baseline')
      await migrate(driver)
      await serve(driver)
    })

    if (engine === 'postgres') {
      test('blocks and resets commit synchronously, although their function turns that off', async () => {
        const { url, sql } = await newDatabase()
        const driver = driverAt(engine, `${url}?options=-c synchronous_commit=local`)
        await using node = holdfast({ namespace: 'shop', otherwise: driver, observe: [] })
        const rates = await node.port('rates')
        await sql(`CREATE TABLE commits (id serial, mode text);
          CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO commits (mode) VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
          CREATE CONSTRAINT TRIGGER note AFTER INSERT OR DELETE ON holdfast_rate INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION note()`)
        await rates.change({ kind: 'block', key: 'ann', forMs: 3_600_000 })
        await rates.change({ kind: 'reset', key: 'ann' })
        await rates.count({ kind: 'hit', key: 'ann', windowMs: 3_600_000 })
        const rows = await sql('SELECT mode FROM commits ORDER BY id')
        expect(rows.map(({ mode }) => mode)).toEqual(['local', 'local', 'off'])
      })

      test('a role without DDL rights is told to migrate when a function has changed', async () => {
        const database = await newDatabase()
        const owner = driverAt(engine, database.url)
        await migrate(owner, { grant: database.role })
        await database.sql(`DROP FUNCTION ${routineNames.get('holdfast_queue_leave')}`)
        expect(await pendingMigrations(owner)).toEqual(['stores/routines'])
        for (const options of [{}, { migrate: false }]) {
          await expect(
            serve(driverAt(engine, database.service.url, options)),
          ).rejects.toMatchObject({
            code: 'configuration',
            message: expect.stringMatching(/stores\/routines.*npx holdfast migrate/),
          })
        }
        expect(await migrate(owner, { grant: database.role })).toEqual(['stores/routines'])
        await serve(driverAt(engine, database.service.url))
      })
    } else {
      test('a role without DDL rights is told to migrate and grant when a procedure has changed', async () => {
        const database = await newDatabase()
        const owner = driverAt(engine, database.url)
        await migrate(owner, { grant: database.role })
        await database.sql(`DROP PROCEDURE ${procedureName('holdfast_queue_leave')}`)
        expect(await pendingMigrations(owner)).toEqual(['stores/routines'])
        const isRefused = (options?) =>
          expect(serve(driverAt(engine, database.service.url, options))).rejects.toMatchObject({
            code: 'configuration',
            message: expect.stringMatching(/stores\/routines.*npx holdfast migrate.*--grant/),
          })
        await isRefused()
        await isRefused({ migrate: false })
        expect(await migrate(owner)).toEqual(['stores/routines'])
        await isRefused()
        await migrate(owner, { grant: database.role })
        await serve(driverAt(engine, database.service.url))
      })

      test('a running process installs a procedure again that a restore has removed', async () => {
        const { url, sql } = await newDatabase()
        await using node = holdfast({
          namespace: 'shop',
          otherwise: driverAt(engine, url),
          observe: [],
        })
        const invoices = lock(node, 'invoice', { ttlMs: 10_000 })
        await invoices.run('1', async () => {})
        await sql(`DROP PROCEDURE ${procedureName('holdfast_lease_step')}`)
        expect(await invoices.run('2', async () => 'ran')).toBe('ran')
      })

      test('the first write to a cache deletes the expired entries of earlier processes', async () => {
        const { url, sql } = await newDatabase()
        await using node = holdfast({
          namespace: 'shop',
          cache: driverAt(engine, url),
          observe: [],
        })
        const store = await node.port('cache')
        await store.prepare()
        await sql("INSERT INTO holdfast_cache (space, name, row_ends) VALUES ('old', 'old', 1)")
        await store.put('rows', 'new', '1', 3_600_000)
        await expect
          .poll(() => sql('SELECT name FROM holdfast_cache'), { timeout: 30_000 })
          .toEqual([{ name: 'new' }])
      })
    }

    test('a role without DDL rights is told the command, and works once it has run', async () => {
      const database = await newDatabase()
      const [owner, service] = [database, database.service].map(({ url }) => driverAt(engine, url))
      await migrate(owner, { grant: database.role })
      becomeLaterRelease()
      await expect(serve(service)).rejects.toMatchObject({
        code: 'configuration',
        message: expect.stringMatching(/sample-column is pending.*npx holdfast migrate/),
      })
      const pending = await migrationSql(owner, { grant: database.role })
      expect(pending).not.toContain('baseline')
      database.script(pending)
      expect(await pendingMigrations(service)).toEqual([])
      await serve(service)
    })

    test('after the printed SQL, every port and joined table works without DDL rights', async () => {
      const database = await newDatabase()
      const printed = holdfastCommand(['migrate', engine, '--print', '--grant', database.role])
      database.script(printed.stdout)
      database.script(printed.stdout)
      expect(holdfastCommand(['migrate', database.service.url, '--check'])).toEqual({
        status: 0,
        stdout: 'up to date\n',
        stderr: '',
      })
      const grantee = database.role.replace(/@(.*)/, "@'$1'")
      await database.sql(`${appTables}
        GRANT SELECT, INSERT ON app_order TO ${grantee}; GRANT SELECT, INSERT ON app_transfer TO ${grantee}`)
      await expect(runSql(database.service, 'CREATE TABLE t (n INT)')).rejects.toThrow('denied')
      // A projection creates the user's own tables, so it is the one feature that needs DDL permissions at first.
      const options = { migrate: false }
      const only = ['event streams and projections']
      const projected =
        engine === 'postgres' ? await runProgram(project, 'write', database, { options, only }) : {}
      if (engine === 'postgres') await database.sql(`GRANT ALL ON booking TO ${database.role}`)
      // The other kinds of 0.3 use no further tables.
      const kinds = [
        ...Object.keys(await kindsOf('0.2')),
        'running jobs that hold permits',
        'transactional steps that only their database knows',
        'paused queues and the action log',
      ]
      const webhookPort = 9_660 + sqlEngines.indexOf(engine)
      const written = await runProgram(project, 'write', database.service, {
        webhookPort,
        only: kinds.filter((name) => !only.includes(name)),
      })
      const facts = { ...projected, ...written }
      expect(await runProgram(project, 'read', database.service, { facts })).toEqual(
        expectedOf(facts),
      )
    })

    test('the command checks, applies and prints, and never shows the password', async () => {
      const database = await newDatabase()
      const some = ['--tables', 'outbox,fence', '--no-stores']
      const listed = (state) =>
        ['fence/baseline', ...outboxMigrations(engine)].map((name) => `${state} ${name}\n`).join('')
      expect(holdfastCommand(['migrate', database.url, '--check', ...some])).toMatchObject({
        status: 1,
        stdout: listed('pending'),
      })
      const refused = holdfastCommand(['migrate', database.service.url])
      expect(refused).toMatchObject({
        status: 2,
        stderr: expect.stringMatching(/denied|no schema/),
      })
      expect(JSON.stringify(refused)).not.toContain('hunter2')
      expect(
        holdfastCommand(['migrate', ...some], { HOLDFAST_MIGRATE_URL: database.url }),
      ).toMatchObject({
        status: 0,
        stdout: listed('applied'),
      })
      const rest = holdfastCommand(['migrate', database.url, '--print', '--no-delimiter']).stdout
      expect(rest).not.toContain('outbox/baseline')
      await database.sql(rest)
      expect(await pendingMigrations(driverAt(engine, database.url))).toEqual([])
    })

    if (engine !== 'postgres') return

    test('a role without grants is told about --grant', async () => {
      const database = await newDatabase()
      await migrate(driverAt(engine, database.url))
      await database.sql(`GRANT USAGE ON SCHEMA public TO ${database.role}`)
      await expect(serve(driverAt(engine, database.service.url))).rejects.toThrow(
        /permission denied.*holdfast migrate URL --grant ROLE/,
      )
    })

    test('a grant by a user who does not own the tables fails', async () => {
      const database = await newDatabase()
      const other = `${database.role}_other`
      await database.sql(`CREATE ROLE ${other}; GRANT USAGE ON SCHEMA public TO ${other}`)
      await migrate(driverAt(engine, database.url), { grant: database.role })
      await expect(
        migrate(driverAt(engine, database.service.url), { grant: other }),
      ).rejects.toThrow(/may not grant \w+ on holdfast_\w+ to \w+_other/)
    })

    test('advisory locks need no DDL rights either', async () => {
      const database = await newDatabase()
      await migrate(driverAt(engine, database.url), { grant: database.role })
      await serve(driverAt(engine, database.service.url, { locks: 'advisory' }))
    })

    test('an index build that was killed is not taken for finished, and blocks no writes', async () => {
      const database = await newDatabase()
      const driver = driverAt(engine, database.url)
      becomeLaterRelease()
      await migrate(driver)
      await database.sql(
        `DROP INDEX holdfast_by_sample; DELETE FROM holdfast_migration WHERE name = 'sample-index'`,
      )
      const write = 'DELETE FROM holdfast_queue_message'
      const end = await openTransaction(driver, write)
      const migrating = migrate(driver)
      const index =
        "SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('holdfast_by_sample')"
      await expect.poll(() => database.sql(index)).toEqual([{ indisvalid: false }])
      await database.sql(write)
      await database.sql(
        `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE 'CREATE INDEX CONC%'`,
      )
      end()
      await migrating.catch(() => migrate(driver))
      expect(await database.sql(index)).toEqual([{ indisvalid: true }])
      expect(await pendingMigrations(driver)).toEqual([])
    })

    test('a newer format is refused, and nothing is changed', async () => {
      const database = await newDatabase()
      const driver = driverAt(engine, database.url)
      await migrate(driver)
      await database.sql('UPDATE holdfast_format SET format = 2')
      becomeLaterRelease()
      await expect(migrate(driver)).rejects.toMatchObject({ code: 'format-too-new' })
      await expect(serve(driver)).rejects.toMatchObject({ code: 'format-too-new' })
      await expect(database.sql('SELECT sample FROM holdfast_queue_message')).rejects.toThrow()
    })
  })
}
