import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { DatabaseSync } from 'node:sqlite'
import { expect, onTestFinished, test, vi } from 'vitest'
import { fenceTable, lock } from '../../../../src/api/coordination.ts'
import { inbox } from '../../../../src/api/messaging.ts'
import { sqlTransaction } from '../../../../src/api/transactions.ts'
import { setUp } from './cases.ts'

function inFolder() {
  const folder = mkdtempSync(`${tmpdir()}/holdfast-reports-`)
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return { folder, ...setUp({ dialect: 'sqlite', folder }) }
}

test('a fence reports the writer that blocks it on SQLite', async () => {
  const { folder, acquire, named } = inFolder()
  const [old, next] = [1, 2].map(() => new DatabaseSync(`${folder}/shop.db`, { timeout: 0 }))
  old.exec(fenceTable)
  old.exec('BEGIN IMMEDIATE')
  next.exec('BEGIN')
  const held = await acquire()
  expect(() => held.fence(next)).toThrow('database is locked')
  expect(named('transactionBlocked')).toHaveLength(1)
  for (const database of [old, next]) database.close()
})

test('a run whose lock was lost returns only if its fence has passed', async () => {
  const { folder, node } = inFolder()
  const database = new DatabaseSync(`${folder}/shop.db`)
  onTestFinished(() => database.close())
  database.exec(fenceTable)
  function write(held) {
    database.exec('BEGIN')
    try {
      held.fence(database)
    } finally {
      database.exec('COMMIT')
    }
  }
  const [orders, strict] = [lock(node, 'order'), lock(node, 'strict', { throwIfLost: true })]
  const evicted = (locks, then?) =>
    locks
      .run('a', async (held) => {
        write(held)
        await locks.evict('a')
        return (await then?.(held)) ?? 'returned'
      })
      .catch(({ code }) => code)
  expect(await evicted(orders)).toBe('returned')
  expect(await evicted(strict)).toBe('lease-lost')
  async function writeAfterSuccessor(held) {
    await orders.run('a', write)
    expect(() => write(held)).toThrow('is stale')
  }
  expect(await evicted(orders, writeAfterSuccessor)).toBe('lease-lost')
})

test('an inbox reports a long wait for a duplicate', async () => {
  const { node, named } = inFolder()
  const seen = inbox(node, 'seen')
  await node.start()
  const schedule = vi.spyOn(node.runtime.timers, 'schedule')
  void seen.first(sqlTransaction({ dialect: 'postgres', query: () => new Promise(() => {}) }), 'a')
  for (const [, fire] of schedule.mock.calls.splice(0)) fire()
  expect(named('transactionBlocked')).toMatchObject([{ name: 'inbox seen/a' }])
})
