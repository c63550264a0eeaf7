import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { loadSqlite } from '../../../../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import { walCheckpointer } from '../../../../../src/core/runtime/nodejs/sqlite/wal-checkpointer.ts'

it.each([
  ['keeps a log of the usual size', 4_000_000, false],
  ['truncates a larger log', 9_000_000, true],
])('a quiet file %s', (_, sizeBytes, isTruncated) => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
  const path = join(folder, 'a.db')
  const database = loadSqlite().open(path)
  vi.useFakeTimers()
  onTestFinished(() => {
    vi.useRealTimers()
    database.close()
    rmSync(folder, { recursive: true })
  })
  database.exec('PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE b (v BLOB)')
  database.exec(`INSERT INTO b VALUES (zeroblob(${sizeBytes}))`)
  const written = statSync(`${path}-wal`).size
  expect(written).toBeGreaterThan(sizeBytes)
  walCheckpointer(path, () => database).onCommit()
  vi.runAllTimers()
  expect(statSync(`${path}-wal`).size).toBe(isTruncated ? 0 : written)
})
