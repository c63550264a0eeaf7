/** The steps of docs/operations/database-administration.md for MySQL. */
import { onTestFinished } from 'vitest'
import { mysqlServer } from '../../src/api/testing/engines.ts'
import { runTool } from './programs.ts'

export async function newServer(): Promise<string> {
  const { url, stop } = await mysqlServer()
  onTestFinished(() => stop())
  return url
}

function argumentsFor(url: string, flags: readonly string[] = []): string[] {
  const { port, pathname } = new URL(url)
  return ['--no-defaults', '-h127.0.0.1', `-P${port}`, '-uroot', ...flags, pathname.slice(1)]
}

export const dump = (url: string, ...flags: string[]): Promise<string> =>
  runTool(
    'mysql',
    'mysqldump',
    argumentsFor(url, ['--single-transaction', '--set-gtid-purged=OFF', ...flags]),
  )

export const load = (url: string, input: string): Promise<string> =>
  runTool('mysql', 'mysql', argumentsFor(url), { input })
