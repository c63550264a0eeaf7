/** The examples of point-in-time recovery print the same on each database and each archive. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { engineSuiteWith, s3Server } from '../../src/api/testing/engines.ts'
import { expectedLines, linesOf } from './expected-output.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

function expectRestored(name: string, ...args: string[]): void {
  const program = `examples/backup/${name}.mjs`
  expect(readFileSync(program, 'utf8').trimEnd().split('\n').length).toBeLessThanOrEqual(80)
  const options = { encoding: 'utf8', timeout: 200_000 } as const
  const { status, stdout, stderr } = spawnSync(process.execPath, [program, ...args], options)
  expect(linesOf(stdout)[0], stderr).toBe(expectedLines('backup/sqlite')[0])
  expect(status, stderr).toBe(0)
}

it('SQLite to files', () => expectRestored('sqlite'))

engineSuite('postgres', 'Postgres', () => {
  it('to files', () => expectRestored('postgres'))
})

engineSuite(['postgres', 's3'], 'Postgres', () => {
  it('to S3', async () => {
    await using server = await s3Server()
    expectRestored('postgres', '--leases', `s3:${server.url}`)
  })
})
