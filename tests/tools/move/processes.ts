/** A move is refused beside a process without workers, but not beside one of another namespace. */
import { holdfast } from 'holdfast'
import { store } from 'holdfast/data'
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { job } from 'holdfast/jobs'
import mysql2 from 'mysql2/promise'
import pg from 'pg'
import type { ExpectStatic } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { move, type TestStore, withNode } from './stores.ts'

export async function expectProcessFound(expect: ExpectStatic, from: TestStore, to: TestStore) {
  async function besideOtherNamespace(bank) {
    await store(bank, 'sessions').set('bob', 1)
    await withNode(from, async (node) => {
      const sessions = store(node, 'sessions')
      await sessions.set('ann', 1)
      await expect(move(from, to)).rejects.toThrow(/in use on the source .*found a connection/)
      await sessions.set('ann', 2)
    })
    await store(bank, 'sessions').set('bob', 2)
    await move(from, to)
    await store(bank, 'sessions').set('bob', 3)
  }
  await withNode(from, besideOtherNamespace, { namespace: 'bank' })
  expect(await withNode(to, (node) => store(node, 'sessions').get('ann'))).toBe(2)
}

/** A move cannot see a process whose own pool keeps its connection. It waits until that has read the mark again. */
export async function expectOpenPoolStopped(expect: ExpectStatic, from: TestStore, to: TestStore) {
  const isPostgres = from.engine === 'postgres'
  const pool = isPostgres
    ? new pg.Pool({ connectionString: from.store, idleTimeoutMillis: 0 })
    : mysql2.createPool({ uri: from.store })
  const driver = isPostgres ? postgres(pool, { schema: from.schema }) : mariadb(pool)
  const real = nodeRuntime()
  let wallMs = real.clock.wallMs()
  const runtime = { ...real, clock: { ...real.clock, wallMs: () => wallMs } }
  const node = holdfast({ namespace: 'shop', otherwise: driver, runtime, observe: [] })
  const [sessions, mail] = [store(node, 'sessions'), job(node, 'mail')]
  const tx = await (isPostgres ? pool.connect() : pool.getConnection())
  async function beginIn(id: string) {
    await tx.query('BEGIN')
    await mail.beginIn(tx, 1, { id }).finally(() => tx.query('COMMIT'))
  }
  try {
    await withNode(from, (bank) => store(bank, 'sessions').set('bob', 1), { namespace: 'bank' })
    await sessions.set('ann', 1)
    await beginIn('before')
    const steps = []
    await move(from, to, { markValidMs: 1, progress: (text) => steps.push(text) })
    expect(steps.join()).toContain('have seen the move')
    wallMs += 30_001
    await expect(sessions.set('ann', 2)).rejects.toThrow('were moved to')
    await expect(mail.begin(1)).rejects.toThrow('were moved to')
    // A call does not wait long for the node's connection, so on a busy machine the first may pass.
    let attempts = 0
    const refusal = () => beginIn(`after-${++attempts}`).catch((error) => error.message)
    await expect.poll(refusal, { timeout: 20_000 }).toContain('were moved to')
    const left = await tx.query(
      `SELECT id FROM ${from.schema ? `"${from.schema}".` : ''}holdfast_job WHERE id = 'after-${attempts}'`,
    )
    expect(left.rows ?? left[0]).toEqual([])
  } finally {
    tx.release()
    await node.stop({ drainMs: 0 })
    await pool.end()
  }
}
