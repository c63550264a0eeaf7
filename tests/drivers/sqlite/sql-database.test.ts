import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type { SqlDatabase } from '../../../src/core/ports/sql-database.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { openDatabase, sqliteDatabase } from '../../../src/drivers/sqlite/sql-database.ts'
import { CheckFailed } from '../../../src/testing/conformance/assertions.ts'
import { type ConformanceCase, formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { sqlDatabaseConformance } from '../../../src/testing/conformance/sql-database.conformance.ts'
import { withNode } from '../../../src/testing/with-node.ts'

async function runCase(
  runtime: Runtime,
  testCase: ConformanceCase<SqlDatabase>,
  broken: (store: SqlDatabase) => SqlDatabase = (store) => store,
): Promise<void> {
  const open = async (): Promise<SqlDatabase> =>
    broken(await openDatabase(runtime, { path: '/user.db', migrations: [] }))
  let names = 0
  await testCase.run({
    store: await open(),
    runtime,
    another: open,
    passMs: (durationMs) => sleep(runtime.timers, durationMs),
    unique(label) {
      names += 1
      return `${label}-${names}`
    },
  })
}

describe('the embedded database, in virtual time', () => {
  for (const testCase of sqlDatabaseConformance) {
    it(formatTitle(testCase), () => inVirtualTime((_world, runtime) => runCase(runtime, testCase)))
  }
})

describe('sqliteDatabase', () => {
  const options = { path: '/mine.db', migrations: ['CREATE TABLE t (v INTEGER)'] }
  const insert = { statements: [{ sql: 'INSERT INTO t VALUES (1)', expect: 1 }] }

  it(
    'is opened once for a node and closed with it',
    withNode(async ({ another }) => {
      const node = another()
      const database = await sqliteDatabase(node, options)
      expect(await sqliteDatabase(node, { ...options })).toBe(database)
      const other = sqliteDatabase(node, { ...options, migrations: [] })
      await expect(other).rejects.toThrow('another migrations')
      expect((await database.run(insert)).refusedAt).toBeUndefined()
      await node.stop()
      await expect(database.run(insert)).rejects.toMatchObject({ code: 'closed' })
    }),
  )

  it(
    'what could not be opened is tried again',
    withNode(async ({ node }) => {
      const { runtime } = node
      let attempts = 0
      const open: typeof runtime.sql.open = async (request) => {
        attempts += 1
        if (attempts === 1) throw new UnavailableError('the disk is full')
        return runtime.sql.open(request)
      }
      const full = { ...node, runtime: { ...runtime, sql: { open } } }
      await expect(sqliteDatabase(full, options)).rejects.toThrow('the disk is full')
      expect((await (await sqliteDatabase(full, options)).run(insert)).refusedAt).toBeUndefined()
    }),
  )
})

const bugs: readonly {
  readonly name: string
  readonly caughtBy: string
  broken(store: SqlDatabase): SqlDatabase
}[] = [
  {
    name: 'each statement is a transaction of its own',
    caughtBy: 'an unmet expectation undoes the whole batch and says where',
    broken: (store) => ({
      ...store,
      async run({ statements, ...rest }) {
        const results = []
        for (const statement of statements) {
          const outcome = await store.run({ statements: [statement], ...rest })
          results.push(...outcome.results)
          if (outcome.refusedAt !== undefined) return { results, refusedAt: results.length - 1 }
        }
        return { results }
      },
    }),
  },
  {
    name: 'expectations are ignored',
    caughtBy: 'of two that take the last, one is refused',
    broken: (store) => ({
      ...store,
      run: ({ statements, ...rest }) =>
        store.run({ ...rest, statements: statements.map(({ expect, ...one }) => one) }),
    }),
  },
  {
    name: 'hints are dropped',
    caughtBy: 'a hint wakes a listener of another client after the commit',
    broken: (store) => ({ ...store, run: ({ hints, ...batch }) => store.run(batch) }),
  },
]

describe('the cases of databases find', () => {
  for (const { name, caughtBy, broken } of bugs) {
    it(`G-14: ${name}`, async () => {
      const testCase = sqlDatabaseConformance.find((one) => one.name === caughtBy)
      if (testCase === undefined) throw new Error(`no case is called "${caughtBy}"`)
      const run = inVirtualTime((_world, runtime) => runCase(runtime, testCase, broken))
      await expect(run).rejects.toThrow(CheckFailed)
    })
  }
})
