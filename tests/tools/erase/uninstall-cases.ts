/** `holdfast uninstall` on a store that an application has filled. They share the servers of `erase.live.test.ts`. */
import { Redis } from 'ioredis'
import { expect, it } from 'vitest'
import { store, tableChanges } from '../../../src/api/data.ts'
import { job } from '../../../src/api/jobs.ts'
import { queue } from '../../../src/api/messaging.ts'
import { command, type engines, newStore, nodeOn, startApplication } from './application.ts'
import { erased, kept } from './cases.ts'
import { dump, listTables, runSql } from './raw-store.ts'

const catalogs = {
  sqlite: ["SELECT name FROM sqlite_master WHERE type = 'trigger'"],
  postgres: [
    "SELECT proname FROM pg_proc WHERE pronamespace = 'public'::regnamespace",
    `SELECT tgname FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
      WHERE NOT tgisinternal AND relnamespace = 'public'::regnamespace`,
    "SELECT relname FROM pg_class WHERE relkind = 'S' AND relnamespace = 'public'::regnamespace",
  ],
  mysql: [
    'SELECT routine_name FROM information_schema.routines WHERE routine_schema = DATABASE()',
    'SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = DATABASE()',
  ],
}

export async function listObjects(engine: string, url: string): Promise<string[]> {
  if (engine === 'redis') return (await dump(url)).map((line) => line.split(' ')[0])
  const rows = await Promise.all(catalogs[engine].map((sql) => runSql(url, sql)))
  return [...(await listTables(url)), ...rows.flat().flatMap(Object.values)].sort()
}

/** @returns the names of what it has created. */
async function createOwnObjects(engine: string, url: string): Promise<string[]> {
  if (engine === 'redis') {
    const client = new Redis(url)
    await client
      .mset('holdfast:notes', 1, '{shop:queue:mine}', 1)
      .finally(() => client.disconnect())
    return ['holdfast:notes', '{shop:queue:mine}']
  }
  await runSql(url, 'CREATE TABLE holdfast_job_notes (id VARCHAR(20) PRIMARY KEY)')
  if (engine === 'sqlite') return ['holdfast_job_notes']
  const body = engine === 'mysql' ? 'SELECT 1' : "LANGUAGE sql AS 'SELECT 1'"
  await runSql(url, `CREATE PROCEDURE holdfast_job_report_20240101() ${body}`)
  return ['holdfast_job_notes', 'holdfast_job_report_20240101']
}

export function uninstallCases(engine: (typeof engines)[number]): void {
  it('uninstall removes a namespace and then everything, but nothing of others', async () => {
    const url = await newStore(engine)
    const application = engine === 'sqlite' ? `${url}.app` : url
    const own = await createOwnObjects(engine, application)
    const stores = [...new Set([url, application])]
    const uninstall = (...words: string[]) =>
      command(['uninstall', ...stores.flatMap((one) => ['--store', one]), ...words])
    const dumpAll = async () => (await Promise.all(stores.map(dump))).flat()
    const follows = {
      engines: ['sqlite', 'postgres', 'mysql'],
      expected: {},
      define({ node }) {
        const changes = tableChanges(node, 'notes', { table: 'holdfast_job_notes', key: 'id' })
        changes.group('export').consume(() => {}, { concurrency: 1 })
        return { plant: async () => {} }
      },
    }
    const cases = { ...kept, ...erased, follows, later: kept.jobs, refund: kept.sagas }
    const { node } = await startApplication(url, cases)
    for (const namespace of ['shop:queue', 'shop/eu']) {
      const neighbour = nodeOn(url, { namespace })
      await store(neighbour, 'neighbour').set('a', 1)
      await queue(neighbour, 'neighbour').send(1)
      await neighbour.stop()
    }

    const busy = await uninstall('--namespace', 'shop', '--confirm', '--abandon-work')
    expect(busy).toMatchObject({ code: 1, output: expect.stringContaining('is in use') })
    await node.stop({ drainMs: 0 })
    const before = await dumpAll()
    const refused = await uninstall('--namespace', 'shop', '--confirm')
    expect(refused.code).toBe(1)
    expect(refused.output.match(/unfinished: .*"(later|refund|checkout|mail|shipped)"/g)).toEqual([
      'unfinished: jobs or runs of "later"',
      'unfinished: the saga "refund"',
    ])
    expect(await dumpAll()).toEqual(before)

    const removed = await uninstall('--namespace', 'shop', '--confirm', '--abandon-work')
    expect(removed).toMatchObject({ code: 0, output: expect.stringContaining('Removed.') })
    const after = await dumpAll()
    const isOthers = (line: string) =>
      /shop:queue:(queue:|neighbour|store)|10:shop:queue|shop:queue"|shop\/eu|neighbour|:mine/.test(
        line,
      )
    expect(after.filter((line) => /shop|mail\.test/.test(line) && !isOthers(line))).toEqual([])
    expect(after.filter(isOthers)).toEqual(before.filter(isOthers))
    const insert = (id: string) =>
      engine === 'redis' || runSql(application, `INSERT INTO holdfast_job_notes VALUES ('${id}')`)
    await insert('a')
    expect((await dumpAll()).filter((line) => line.startsWith('holdfast_change'))).toEqual([])

    const all = await uninstall('--all', '--confirm', '--abandon-work')
    expect(all).toMatchObject({ code: 0, output: expect.stringContaining('Removed.') })
    const objects = await Promise.all(stores.map((one) => listObjects(engine, one)))
    expect(objects.flat().filter((name) => name !== 'sqlite_sequence')).toEqual(own)
    await insert('b')
    const fresh = nodeOn(url)
    job(fresh, 'mail').consume(() => 'sent', { concurrency: 1 })
    await fresh.start()
    expect(await job(fresh, 'mail').run(null, { id: 'an' })).toMatchObject({ result: 'sent' })
  })
}
