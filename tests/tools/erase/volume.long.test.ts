/** `erase` and `uninstall` at volume, under kills and load, and on the stores of earlier releases. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { job } from '../../../src/api/jobs.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { erase } from '../../../src/index.ts'
import { drivers, serverNames, stopServers } from '../../contract/harness/servers.ts'
import { loadDump } from '../../golden/dumps.mjs'
import * as golden from '../../golden/stores.mjs'
import { cli } from '../move/stores.ts'
import { ann, command, engines, newStore, nodeOn } from './application.ts'
import { dump, runSql } from './raw-store.ts'
import { listObjects, uninstallCases } from './uninstall-cases.ts'

afterAll(stopServers)

const text = ann.email

it('reads a million items under a heap of 256 MB', { timeout: 900_000 }, async () => {
  const path = await newStore('sqlite')
  const node = nodeOn(path)
  await node.port('records')
  await node.stop()
  // 400 MB, of which every thousandth entry has the value.
  await runSql(
    path,
    `WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 1000000)
    INSERT INTO holdfast_document (space, key, version, value) SELECT '4:shop:store-entries:carts', ':' || n, n,
      json_array(1, 0, json_object('email', iif(n % 1000 = 0, '${text}', n || '${text}'), 'note', printf('%.*c', 350, '.')))
    FROM numbers`,
  )
  const words = ['erase', '--store', path, '--text', text, '--confirm', '--json']
  const { code, output } = await command(words, '', { NODE_OPTIONS: '--max-old-space-size=256' })
  expect(code, output).toBe(0)
  expect(JSON.parse(output).findings).toMatchObject([
    { name: 'carts', found: 1_000, erased: 1_000 },
  ])
})

for (const engine of engines) {
  const servers = engine === 'sqlite' ? [] : [serverNames[engine]]
  engineSuiteWith(describe)(servers, `on ${engine}`, () => {
    if (engine === 'mysql' || engine === 'redis') uninstallCases(engine)

    async function startMailer(count: number) {
      const url = await newStore(engine)
      const node = nodeOn(url)
      const mails = job(node, 'mail')
      const runs: string[] = []
      mails.consume((_, { id }) => void runs.push(id), { concurrency: 32 })
      await node.start()
      const ids = Array.from({ length: count }, (_, number) => `ann-${number}`)
      await Promise.all(ids.map((id) => mails.run({ text }, { id })))
      return { url, node, mails, runs, ids }
    }

    /** Kills the command once `hasBegun` holds. */
    async function killed(words: readonly string[], hasBegun: () => Promise<boolean>) {
      const child = spawn(process.execPath, [cli, ...words], { stdio: 'ignore' })
      const exited = once(child, 'exit')
      while (child.exitCode === null && !(await hasBegun())) await setTimeout(2)
      child.kill('SIGKILL')
      await exited
    }

    it('an erasure is killed under load and repeated', async () => {
      const { url, node, mails, runs, ids } = await startMailer(300)
      let isLoaded = true
      const load = Array.from({ length: 4 }, async () => {
        while (isLoaded) await mails.run({ text: `jo${text}` })
      })
      const hasBegun = async () => (await mails.find('ann-0'))?.input === null
      await killed(['erase', '--store', url, '--text', text, '--confirm'], hasBegun)
      const report = await erase(node, { text, confirm: true })
      isLoaded = false
      await Promise.all(load)
      expect(report).toMatchObject({ isClean: true })
      expect((await dump(url)).filter((line) => /(?<!jo)ann@mail/.test(line))).toEqual([])
      expect(runs.filter((id) => id.startsWith('ann-'))).toHaveLength(ids.length)
      const statuses = await Promise.all(ids.map(async (id) => (await mails.find(id))?.status))
      expect(new Set(statuses)).toEqual(new Set(['completed']))
    })

    it('an uninstall is killed and repeated', async () => {
      const { url, node } = await startMailer(300)
      await node.stop()
      for (const scope of [['--namespace', 'shop'], ['--all']]) {
        const words = ['uninstall', '--store', url, ...scope, '--confirm']
        const child = spawn(process.execPath, [cli, ...words], {
          stdio: ['ignore', 'pipe', 'ignore'],
        })
        const exited = once(child, 'exit')
        // It prints its plan just before it begins.
        await once(child.stdout, 'data')
        await setTimeout(30)
        child.kill('SIGKILL')
        await exited
        const { code, output } = await command(words)
        expect(code, output).toBe(0)
        expect((await dump(url)).filter((line) => line.includes('shop'))).toEqual([])
      }
      expect(await dump(url)).toEqual([])
    })
  })
}

for (const engine of ['sqlite', 'postgres', 'mariadb', 'redis']) {
  engineSuiteWith(describe)(engine === 'sqlite' ? [] : [engine], `uninstall on ${engine}`, () => {
    it.each(['0.2', '0.6'])('leaves nothing of release %s', async (release) => {
      const store = await golden.newStore(engine)
      onTestFinished(store.stop)
      await loadDump(release, store)
      const { url, folder } = store.address
      const stores = url
        ? [url]
        : ['holdfast.db', 'app.db'].map((name) => join(folder, name)).filter(existsSync)
      const words = ['uninstall', '--all', '--confirm', '--abandon-work']
      const { code, output } = await command([
        ...words,
        ...stores.flatMap((one) => ['--store', one]),
      ])
      expect(code, output).toBe(0)
      const dialect = engine === 'mariadb' ? 'mysql' : engine
      const objects = stores.map((one) => listObjects(dialect, one.replace(/^mariadb/, 'mysql')))
      expect(
        (await Promise.all(objects)).flat().filter((name) => /holdfast|\{/i.test(name)),
      ).toEqual([])
    })
  })
}

engineSuiteWith(describe)('postgres', 'uninstall on Postgres', () => {
  it('removes one schema, once no trigger of the user needs it', async () => {
    const url = await newStore('postgres')
    for (const options of [{}, { schema: 'Other-one' }]) {
      const node = nodeOn(url, { otherwise: postgres(url, options) })
      await job(node, 'mail').find('a')
      await node.stop()
    }
    const before = await listObjects('postgres', url)
    await runSql(
      url,
      `CREATE FUNCTION welcome() RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM "Other-one".holdfast_begin_job('shop', 'mail', '1'); END $$`,
    )
    const words = ['uninstall', '--all', '--store', url, '--schema', 'Other-one', '--confirm']
    expect((await command(words)).output).toContain('your function welcome uses holdfast_begin_job')
    await runSql(url, 'DROP FUNCTION welcome')
    const { code, output } = await command(words)
    expect(code, output).toBe(0)
    await runSql(url, 'DROP SCHEMA "Other-one"')
    const after = await listObjects('postgres', url)
    expect(new Set(after)).toEqual(new Set(before))
  })
})

engineSuiteWith(describe)(serverNames.mysql, 'uninstall on MySQL', () => {
  it('refuses while a transaction is prepared', async () => {
    const url = await newStore('mysql')
    const driver = drivers.mysql(url)
    const node = nodeOn(url, { otherwise: driver })
    await node.port('records')
    await runSql(url, 'CREATE TABLE stock (id INT PRIMARY KEY)')
    const branches = driver.branches(node.runtime)
    await branches.check()
    const id = { key: 'hf-0123456789abcdef-1', label: '' }
    const branch = await branches.begin(id)
    await branch.tx.query('INSERT INTO stock VALUES (1)')
    await branch.prepare()
    const { code, output } = await command([
      'uninstall',
      '--all',
      '--store',
      url,
      '--confirm',
      '--abandon-work',
    ])
    await branch.finish('rolled-back')
    expect(code).toBe(1)
    expect(output).toContain('1 transactions are prepared')
  })
})
