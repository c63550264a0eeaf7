/** Keeps the path of one plain job from growing. docs/internals/architecture.md describes the path and states these figures. */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import * as servers from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test } from 'vitest'
import { engines } from '../workflow/engines.mjs'

const engineSuite = servers.engineSuiteWith(describe, { controlled: true })
const program = fileURLToPath(new URL('./path.live-child.mjs', import.meta.url))
const jobFileCount = 21
const filesMax = {
  postgres: { plain: 66, withWait: 74 },
  redis: { plain: 53, withWait: 62 },
  sqlite: { plain: 57, withWait: 66 },
}

for (const [engine, limits] of Object.entries(filesMax)) {
  const { needs, start } = engines[engine]
  engineSuite(needs, `one job on ${engine}`, () => {
    test(`runs code in at most ${limits.plain} files`, async () => {
      const folder = mkdtempSync(join(tmpdir(), 'holdfast-path-'))
      const server = await start(servers, folder)
      onTestFinished(async () => {
        await server.stop()
        rmSync(folder, { recursive: true, force: true })
      })
      const { stdout } = await promisify(execFile)(process.execPath, [program, engine, server.url])
      const paths = JSON.parse(stdout)

      const jobFiles = Object.keys(paths.plain).filter((file) => file.startsWith('features/jobs/'))
      expect(jobFiles, jobFiles.join('\n')).toHaveLength(jobFileCount)
      for (const [variant, limit] of Object.entries(limits)) {
        const files = Object.keys(paths[variant])
        expect(files.length, `${variant}:\n${files.join('\n')}`).toBeLessThanOrEqual(limit)
      }
    })
  })
}
