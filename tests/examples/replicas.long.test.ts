/** The examples that start a primary and its replicas. */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'

for (const [name, engine, printed] of [
  ['replication', 'postgres', 'a standby took over from a\norders: 2\n'],
  ['read-write-split', 'postgres', 'Kelp soap\n'],
  ['read-write-split', 'mariadb', 'Kelp soap\n'],
] as const) {
  engineSuiteWith(describe, { controlled: true })(engine, `on ${engine}`, () => {
    it(name, () => {
      const program = resolve(`examples/replicas/${name}.mjs`)
      expect(readFileSync(program, 'utf8').trimEnd().split('\n').length).toBeLessThanOrEqual(40)
      const cwd = mkdtempSync(join(tmpdir(), 'holdfast-example-'))
      const options = { cwd, encoding: 'utf8', timeout: 200_000 } as const
      const { status, stdout, stderr } = spawnSync(process.execPath, [program, engine], options)
      rmSync(cwd, { recursive: true })
      expect(stdout, stderr).toBe(printed)
      expect(status, stderr).toBe(0)
    })
  })
}
