import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { sqlEngine } from '../../../../../src/core/runtime/nodejs/sqlite/sql-engine.ts'

it('G-11: a quiet file gives back the space of what was deleted', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
  const path = join(folder, 'a.db')
  const engine = sqlEngine()
  onTestFinished(async () => {
    await engine.close()
    rmSync(folder, { recursive: true })
  })
  const file = await engine.open({ path, migrations: ['CREATE TABLE t (v)'] })
  const run = async (sql: string) => (await file.run({ statements: [{ sql }] })).results[0]?.rows
  const sizeBytes = () => statSync(path).size

  await run("INSERT INTO t VALUES (zeroblob(30000000)), ('stays')")
  await expect.poll(sizeBytes, { timeout: 30_000 }).toBeGreaterThan(30_000_000)
  await run('DELETE FROM t WHERE rowid = 1')
  await expect.poll(sizeBytes, { timeout: 30_000 }).toBeLessThan(10_000_000)
  expect(await run('SELECT v FROM t')).toEqual([{ v: 'stays' }])
})
