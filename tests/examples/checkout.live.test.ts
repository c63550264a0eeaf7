/** The examples of three services. The checkout prints the same on every database. */
import { spawnSync } from 'node:child_process'
import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { expectedLines, linesOf } from './expected-output.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

function expectPrinted(name: string, ...engines: string[]): void {
  const args = [`examples/${name}/main.mjs`, ...engines]
  const options = { encoding: 'utf8', timeout: 200_000 } as const
  const { status, stdout, stderr } = spawnSync(process.execPath, args, options)
  expect(linesOf(stdout), stderr).toEqual(expectedLines(name))
  expect(status, stderr).toBe(0)
}

it.each(['checkout', 'microservices'])('%s runs on SQLite', (name) => expectPrinted(name))

engineSuite('postgres', 'with Postgres', () => {
  it('runs', () => expectPrinted('checkout', 'postgres'))
})

engineSuite(['mysql', 'mariadb'], 'with MySQL and MariaDB', () => {
  it('runs', () => expectPrinted('checkout', 'mysql', 'mariadb', 'mysql'))
})
