/** The audit log on real databases, against somebody who can run any statement there but has no secret. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type AuditLog, auditLog } from '../../../../src/api/data.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { type HoldfastNode, holdfast } from '../../../../src/index.ts'
import {
  type OwnDatabase,
  ownMariadb,
  ownPostgres,
  ownSqlite,
} from '../../../security/databases.ts'

const [older, newer] = ['o'.repeat(32), 'n'.repeat(32)]
const set = (what: string, number: number) =>
  `UPDATE holdfast_audit SET ${what} WHERE number = ${number}`
const remove = (which: string) => `DELETE FROM holdfast_audit WHERE number ${which}`
const copyTo = (number: number) =>
  `INSERT INTO holdfast_audit SELECT name, ${number}, at, entry, proof FROM holdfast_audit WHERE number = 1`
const fitHead = `UPDATE holdfast_audit_head
  SET number = 3, link = (SELECT proof FROM holdfast_audit WHERE number = 3) WHERE name <> 'database'`
const empty = [remove('> -9'), 'DELETE FROM holdfast_audit_head']

/** On a log of five entries: what is done, and where it shows. */
const attacks: readonly (readonly [string, number, ...string[]])[] = [
  ['a changed entry', 3, set(`entry = '{"by":"bob"}'`, 3)],
  ['a changed time', 2, set('at = at + 1', 2)],
  ['a missing first entry', 1, remove('= 1')],
  ['a missing entry', 3, remove('= 3')],
  ['a missing end', 4, remove('> 3')],
  ['a missing end under a fitted head', 4, remove('> 3'), fitHead],
  ['two swapped entries', 2, set('number = 9', 2), set('number = 2', 3), set('number = 3', 9)],
  ['an entry before the first', 1, copyTo(0)],
  ['an entry after the last', 6, copyTo(8)],
]

function cases(open: () => Promise<OwnDatabase>): void {
  let own: OwnDatabase
  const nodes: HoldfastNode[] = []
  const run = async (statements: readonly string[]) => {
    for (const statement of statements) await own.run(statement)
  }
  const append = (log: AuditLog, count: number) =>
    own.transact((tx) =>
      Promise.all(Array.from({ length: count }, (_, at) => log.append(tx, { by: `Zoë 🙂 ${at}` }))),
    )
  async function logOf(count: number, secrets?: string[]): Promise<AuditLog> {
    const node = holdfast({ namespace: 'shop', secrets, observe: [], ...own.engines })
    nodes.push(node)
    const log = auditLog(node, 'refunds')
    await node.start()
    await append(log, count)
    return log
  }
  beforeAll(async () => {
    own = await open()
  })
  beforeEach(() => run(empty))
  afterEach(() => Promise.all(nodes.splice(0).map((node) => node.stop())))
  afterAll(() => own[Symbol.asyncDispose]())

  it.for(attacks)('SC-8: finds %s, also after later entries', async ([, brokenAt, ...attack]) => {
    for (const secrets of [[older], undefined]) {
      const log = await logOf(5, secrets)
      expect(await log.verify()).toEqual({ entries: 5, checkpoint: expect.any(String) })
      await run(attack)
      expect(await log.verify()).toEqual({ entries: brokenAt - 1, brokenAt })
      await append(log, 1)
      expect((await log.verify()).brokenAt).toBeDefined()
      await run(empty)
    }
  })

  it('SC-8: finds an entry that was appended without a secret', async () => {
    const log = await logOf(2, [older])
    await logOf(1)
    expect(await log.verify()).toEqual({ entries: 2, brokenAt: 3 })
  })

  it('SC-8: a checkpoint shows a log that was emptied or written again', async () => {
    const log = await logOf(3, [older])
    const { checkpoint: atLeast } = await log.verify()
    await append(log, 1)
    expect((await log.verify({ atLeast })).brokenAt).toBeUndefined()
    await run(empty)
    expect(await log.verify()).toEqual({ entries: 0 })
    expect((await log.verify({ atLeast })).brokenAt).toBe(1)
    await logOf(4, [older])
    expect((await log.verify({ atLeast })).brokenAt).toBe(3)
  })

  it('SC-8: refuses an entry in a database that verify() does not read', async () => {
    const log = await logOf(1)
    await run([`UPDATE holdfast_audit_head SET link = 'of another' WHERE name = 'database'`])
    await expect(append(log, 1)).rejects.toThrow('tx belongs to another database')
    expect(await log.verify()).toMatchObject({ entries: 1, checkpoint: expect.any(String) })
  })

  it('SC-8: concurrent writers, rollbacks and a key rotation raise no false alarm', async () => {
    const [one, other] = [await logOf(0, [older, newer]), await logOf(0, [newer, older])]
    const write = async (index: number) => {
      const ended = own.transact(async (tx) => {
        await (index % 2 === 0 ? one : other).append(tx, { order: String(index) })
        if (index % 3 === 0) throw new Error('rolled back')
      })
      await (index % 3 === 0 ? expect(ended).rejects.toThrow('rolled back') : ended)
      if (index % 5 === 0) expect((await one.verify()).brokenAt).toBeUndefined()
    }
    await Promise.all(Array.from({ length: 30 }, (_, index) => write(index)))
    await append(one, 490)
    expect(await other.verify()).toEqual({ entries: 510, checkpoint: expect.any(String) })
    const page = []
    for await (const entry of other.list({ after: '20', limit: 1 })) page.push(entry)
    expect(page).toMatchObject([{ number: 21, entry: { by: 'Zoë 🙂 0' } }])
  })
}

const engineSuite = engineSuiteWith(describe, { controlled: true })
describe('on SQLite', () => cases(ownSqlite))
engineSuite('postgres', 'on Postgres', () => cases(ownPostgres))
engineSuite('mariadb', 'on MariaDB', () => cases(ownMariadb))
