import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { golden, namespace } from './fixture.ts'

const opener = fileURLToPath(new URL('opener.live-child.mjs', import.meta.url))
const more = 60_000

function largeFile(): string {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-upgrade-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'shop.db')
  const database = new DatabaseSync(path)
  database.exec(`BEGIN; ${golden.stores}
    WITH RECURSIVE n(i) AS (SELECT 100 UNION ALL SELECT i + 1 FROM n WHERE i < ${more} + 99)
    INSERT INTO holdfast_work_message (seq, queue, lane, state, delayed, due_ms, published_ms, id)
    SELECT (3 << 43) + i, 3, 4, 0, 0, 1, 1, 'm' || i FROM n;
    INSERT OR IGNORE INTO holdfast_work_body
    SELECT seq, 't"' || hex(zeroblob(200)) || '"' FROM holdfast_work_message;
    PRAGMA user_version = 1; COMMIT; PRAGMA journal_mode = WAL; PRAGMA wal_checkpoint(TRUNCATE)`)
  database.close()
  return path
}

const open = async (path) =>
  JSON.parse((await promisify(execFile)(process.execPath, [opener, path, namespace])).stdout)

it('a kill in the middle of the upgrade leaves the file of 0.1 whole', async () => {
  const path = largeFile()
  const child = spawn(process.execPath, [opener, path, namespace], { stdio: 'ignore' })
  const logBytes = () => statSync(`${path}-wal`, { throwIfNoEntry: false })?.size ?? 0
  // The transaction writes more than 30 MB.
  await expect.poll(logBytes, { interval: 2 }).toBeGreaterThan(3_000_000)
  child.kill('SIGKILL')
  await once(child, 'exit')

  const database = new DatabaseSync(path)
  const found =
    'SELECT count(*) AS count, user_version FROM holdfast_work_body, pragma_user_version'
  expect({ ...database.prepare(found).get() }).toEqual({ count: more + 10, user_version: 1 })
  database.close()
  expect(await open(path)).toMatchObject({ waiting: more + 4 })
})

it('several processes can start on a file of 0.1 at once', async () => {
  const path = largeFile()
  const all = await Promise.all([path, path, path].map(open))
  expect(all.map(({ waiting }) => waiting)).toEqual(Array(3).fill(more + 4))
})
