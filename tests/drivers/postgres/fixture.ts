/** A fixture: a Postgres server and child processes, which end with their test. */
import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import pg from 'pg'
import { expect, onTestFinished } from 'vitest'
import { postgresServer } from '../../../src/api/testing/engines.ts'

export const isFull = process.env.HOLDFAST_TEST_ENGINES === 'all'
export const eventually = <Value>(read: () => Value) =>
  expect.poll(read, { timeout: 100_000, interval: 20 })

export async function ownPostgres(settings: Record<string, string> = {}) {
  const server = await postgresServer({ settings })
  const pool = new pg.Pool({ connectionString: server.url, max: 20 })
  pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {}))
  onTestFinished(() => server.stop())
  const ask = async (text: string): Promise<Record<string, unknown>[]> =>
    (await pool.query(text)).rows
  return { server, pool, ask }
}

export function childProcess(program: URL, ...values: string[]) {
  const child = spawn(process.execPath, [fileURLToPath(program), ...values], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  onTestFinished(() => void child.kill('SIGKILL'))
  let printed = ''
  child.stdout.on('data', (text) => {
    printed += text
  })
  return { child, said: (pattern: RegExp) => eventually(() => printed).toMatch(pattern) }
}
