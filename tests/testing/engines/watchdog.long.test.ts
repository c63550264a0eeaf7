import { spawn } from 'node:child_process'
import { chmodSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { describe, expect, onTestFinished, test } from 'vitest'
import { engineSuiteWith } from '../../../src/testing/engines/engine-suite.ts'
import { hasEnded, processTree } from '../../../src/testing/engines/process-tree.ts'

const engines = fileURLToPath(new URL('../../../dist/api/testing/engines.js', import.meta.url))

const program = `
import { postgresServer, redisServer } from ${JSON.stringify(engines)}
await redisServer()
await (await postgresServer()).pause()
console.log('started')
setInterval(() => {}, 1_000)`

engineSuiteWith(describe, { controlled: true })(
  ['redis', 'postgres'],
  'the servers of a killed process',
  () => {
    test('end with it, even paused ones, and their data is deleted', async () => {
      const temporary = mkdtempSync(join(tmpdir(), 'hf-'))
      chmodSync(temporary, 0o755) // Postgres runs as another user
      onTestFinished(() => rmSync(temporary, { recursive: true }))
      const child = spawn(process.execPath, ['--input-type=module', '-e', program], {
        env: { ...process.env, TMPDIR: temporary },
        stdio: ['ignore', 'pipe', 'inherit'],
      })
      await new Promise((resolve) => child.stdout.once('data', resolve))
      const servers = processTree(child.pid ?? 0).slice(1)
      expect(servers.length).toBeGreaterThan(5) // Redis, Postgres with its workers, the watchdog
      expect(readdirSync(temporary)).toHaveLength(1)

      child.kill('SIGKILL')
      const running = () => servers.filter((pid) => !hasEnded(pid))
      await expect.poll(running, { timeout: 20_000 }).toEqual([])
      expect(readdirSync(temporary)).toEqual([])
    })
  },
)
