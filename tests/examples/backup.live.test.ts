/** The examples of point-in-time recovery print the same on each database and each archive. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { engineSuiteWith, s3Server } from '../../src/testing/engines/index.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

function expectRestored(name: string, ...args: string[]): void {
  const program = `examples/backup/${name}.mjs`
  expect(readFileSync(program, 'utf8').trimEnd().split('\n').length).toBeLessThanOrEqual(40)
  const options = { encoding: 'utf8', timeout: 200_000 } as const
  const { status, stdout, stderr } = spawnSync(process.execPath, [program, ...args], options)
  expect(stdout, stderr).toBe('orders now: 0, restored: 2\n')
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
