/** What the probes of this folder share. */
import { mkdtempSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { check, names, succeeds } from '../../harness/checks.ts'
import { request, type Scene } from '../../harness/scene.ts'
import { drivers } from '../../harness/servers.ts'
import type { Setup } from '../../probe.ts'

export const first = (list: AsyncIterable<unknown>) => list[Symbol.asyncIterator]().next()

/** A database on the application's own pool. */
export function databaseOf({ scene, url }: Pick<Setup, 'scene' | 'url'>) {
  const isMysql = !url.startsWith('postgres')
  const pool = isMysql
    ? createPool({ uri: url, connectionLimit: 6 })
    : new pg.Pool({ connectionString: url, max: 6 }).on('error', () => {})
  // A connection may still be lent to code that never ends.
  scene.defer(() => void pool.end().catch(() => {}))
  return (isMysql ? drivers.mysql : drivers.postgres)(pool)
}

export const folderOf = (scene: Scene): string =>
  scene.once('folder', () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-contract-'))
    // After a stop without drain time, a backup's last upload is still being written.
    scene.defer(() => rm(folder, { recursive: true, force: true, maxRetries: 5 }))
    return folder
  })

/** Rule 1 for a synchronous callback, which calls `observe`. Most callers queue behind others. */
export async function checkQueuedContexts(scene: Scene, run = (own, id) => own.run('hot', id)) {
  const own = await request.run('the first request', () => scene.warm())
  scene.contexts.length = 0
  const calls = names('caller', 20).map((id) => request.run(id, () => run(own, id)))
  await succeeds(Promise.all(calls), 'a queued call')
  const right = scene.contexts.filter(({ id, seen }) => seen === id).length
  check(
    right >= calls.length && right === scene.contexts.length,
    `${right} of ${scene.contexts.length} callbacks saw their caller's context`,
  )
}

/** Rule 2 for an operation of several requests, which must not be cut off between them. */
export async function checkFinishesAtStop(scene: Scene, begin) {
  const own = await scene.warm()
  own.link.delay(30)
  const both = [begin(own), own.node.stop({ drainMs: 120_000 })]
  await succeeds(Promise.all(both), 'a call that began before stop()')
}
