/** The example of three services prints the same on every database. */
import { spawnSync } from 'node:child_process'
import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../src/testing/engines/index.ts'
import { expectedLines, linesOf } from './expected-output.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

function expectCheckout(...engines: string[]): void {
  const args = ['examples/checkout/main.mjs', ...engines]
  const options = { encoding: 'utf8', timeout: 200_000 } as const
  const { status, stdout, stderr } = spawnSync(process.execPath, args, options)
  expect(linesOf(stdout), stderr).toEqual(expectedLines('checkout'))
  expect(status, stderr).toBe(0)
}

it('runs on SQLite', () => expectCheckout())

engineSuite('postgres', 'with Postgres', () => {
  it('runs', () => expectCheckout('postgres'))
})

engineSuite(['mysql', 'mariadb'], 'with MySQL and MariaDB', () => {
  it('runs', () => expectCheckout('mysql', 'mariadb', 'mysql'))
})
