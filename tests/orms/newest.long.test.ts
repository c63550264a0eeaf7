/**
 * The releases that need Node 22, on every database. On an older Node this file runs itself under Node 22.
 */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import process from 'node:process'
import { promisify } from 'node:util'
import { beforeAll, describe, expect, test } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { root } from '../package/installed-package.ts'
import { tools } from '../package/toolchains.ts'
import { ormCases } from './cases.ts'
import { kyselys } from './clients.mjs'
import { installOrms, installSet } from './install.mjs'
import { jobCases, synchronousCases } from './job-cases.ts'
import { fromSet, orms, prisma8 } from './orms.mjs'
import { places } from './places.ts'

beforeAll(() => installSet('newest'), 900_000)

function casesOn(dialect, start): void {
  const { Kysely } = kyselys
  const own = { MikroORM: orms.MikroORM, ...(dialect === 'postgres' && { Prisma: prisma8 }) }
  describe('jobs', () => jobCases(dialect, start, fromSet('newest', { ...own, ...kyselys })))
  describe('other features', () => ormCases(dialect, start, fromSet('newest', { ...own, Kysely })))
}

if (Number.parseInt(process.versions.node, 10) >= 22) {
  for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
    const dialect = engine === 'postgres' ? engine : 'mysql'
    engineSuiteWith(describe)(engine, `on ${engine}`, () => casesOn(dialect, places[engine]))
  }
  describe('on sqlite', () => {
    casesOn('sqlite', places.sqlite)
    synchronousCases(places.sqlite, 'newest')
  })
} else {
  test('the cases pass under Node 22', { timeout: 1_800_000 }, async () => {
    await installOrms('sqlite')
    const options = { cwd: root, env: { ...process.env, HOLDFAST_SQLITE_BUILT: '1' } }
    const vitest = join(root, 'node_modules/vitest/vitest.mjs')
    const values = [vitest, 'run', '--project', 'long', 'tests/orms/newest.long.test.ts']
    const ended = await promisify(execFile)(tools.node('22.23.3'), values, options).catch(
      (error) => error,
    )
    expect(ended.code, `${ended.stdout}${ended.stderr}`).toBeUndefined()
  })
}
