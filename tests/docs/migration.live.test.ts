/** The migration pages: the program before and the program after run on one real server and print what the page says. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { engineSuiteWith, postgresServer, redisServer } from '../../src/testing/engines/index.ts'
import { root } from './samples.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const pages = [
  { page: 'from-bullmq.md', engine: 'redis', start: redisServer, variable: 'REDIS_URL' },
  { page: 'from-pg-boss.md', engine: 'postgres', start: postgresServer, variable: 'DATABASE_URL' },
] as const

for (const { page, engine, start, variable } of pages) {
  engineSuite(engine, page, () => {
    test('before and after print the same', async () => {
      const text = readFileSync(join(root, 'docs/migration', page), 'utf8')
      const blocks = [...text.matchAll(/^```\w+\n([\s\S]*?)^```$/gm)].map(([, code]) => code)
      const [before = '', after = '', printed] = blocks
      await using server = await start()
      const env = { ...process.env, [variable]: server.url }
      for (const input of [before, after]) {
        const options = { cwd: root, env, input, encoding: 'utf8', timeout: 60_000 } as const
        const { status, stdout, stderr } = spawnSync(
          process.execPath,
          ['--input-type=module'],
          options,
        )
        expect({ status, stdout }, stderr).toEqual({ status: 0, stdout: printed })
      }
    })
  })
}
