/** An application that starts on the result of `restore`, without any further step. */
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { DatabaseSync } from 'node:sqlite'
import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { gaplessSequence, sequence } from '../../../../src/api/coordination.ts'
import { aggregate, backup } from '../../../../src/api/data.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'

function newFolder(): string {
  const folder = mkdtempSync(`${tmpdir()}/holdfast-restore-`)
  chmodSync(folder, 0o755)
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return folder
}

/** In another namespace than that of the backup. */
async function takeNumbers(otherwise, names: readonly string[], hasLogs: boolean) {
  await using node = holdfast({ namespace: "bob's", otherwise, observe: [] })
  const history = aggregate(node, 'history', { initial: 0, apply: (count) => count + 1 })
  gaplessSequence(node, 'invoice')
  await node.start()
  const numbers = [BigInt((await history.run('all', () => [1])).position)]
  if (hasLogs) {
    const logs = await node.port('logs')
    await logs.declare('raw', { partitions: 1 })
    numbers.push(BigInt((await logs.append('raw', { id: 'a', body: '1' })).replaceAll(/\D/g, '')))
  }
  for (const name of names) numbers.push(await sequence(node, name).next())
  return numbers
}

async function expectNoRepeat(from, into, restored, hasLogs: boolean) {
  await takeNumbers(from, ['early'], hasLogs)
  await using node = holdfast({ namespace: 'admin', otherwise: from, observe: [] })
  const options = { from, to: files(newFolder()), everyMs: 86_400_000, retainMs: 0 }
  const nightly = backup(node, 'shop', { ...options, logEveryMs: 200 })
  await node.start()
  const at = await nightly.wait()
  const lost = await takeNumbers(from, ['early', 'late'], hasLogs)
  await nightly.wait()
  await nightly.restore({ into, at })
  const next = await takeNumbers(restored, ['early', 'late'], hasLogs)
  expect(next.filter((number, index) => number <= lost[index])).toEqual([])
}

test('a restored SQLite file repeats no number', async () => {
  const folder = newFolder()
  const [source, copy] = [`${folder}/shop.db`, `${folder}/copy.db`]
  await expectNoRepeat(sqlite(source), copy, sqlite(copy), true)
  await using node = holdfast({ namespace: "bob's", otherwise: sqlite(copy), observe: [] })
  const tx = new DatabaseSync(copy)
  tx.exec('BEGIN IMMEDIATE')
  expect(() => gaplessSequence(node, 'invoice').next(tx)).toThrow('continueAfter')
  tx.close()
})

engineSuiteWith(describe, { controlled: true })('postgres', 'a restored Postgres database', () => {
  test('repeats no number, in a schema of its own', async () => {
    const server = await postgresServer()
    onTestFinished(() => server.stop())
    const admin = new pg.Client(server.url)
    await admin.connect()
    await admin.query('CREATE DATABASE copy')
    await admin.query('CREATE SCHEMA "Ours"')
    await admin.end()
    const url = Object.assign(new URL(server.url), { pathname: '/copy' }).href
    const [from, into] = [server.url, url].map((one) => postgres(one, { schema: 'Ours' }))
    await expectNoRepeat(from, into, into, false)
  })
})
