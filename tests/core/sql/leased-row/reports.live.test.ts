import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { DatabaseSync } from '@photostructure/sqlite'
import { expect, onTestFinished, test, vi } from 'vitest'
import { fenceTable } from '../../../../src/api/coordination.ts'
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

test('an inbox reports a long wait for a duplicate', async () => {
  const { node, named } = inFolder()
  const seen = inbox(node, 'seen')
  await node.start()
  const schedule = vi.spyOn(node.runtime.timers, 'schedule')
  void seen.first(sqlTransaction({ dialect: 'postgres', query: () => new Promise(() => {}) }), 'a')
  for (const [, fire] of schedule.mock.calls.splice(0)) fire()
  expect(named('transactionBlocked')).toMatchObject([{ name: 'inbox seen/a' }])
})
