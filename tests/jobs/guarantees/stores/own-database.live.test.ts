/** `beginIn` with a transaction of a database that has the tables of jobs, but not the jobs. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { DatabaseSync } from '@photostructure/sqlite'
import { job } from 'holdfast/jobs'
import { engineSuiteWith } from 'holdfast/testing/engines'
import type pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { connect, nodeOn, serverOf } from './servers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

test('beginIn refuses another SQLite file with the same tables', async () => {
  const folder = mkdtempSync(`${tmpdir()}/holdfast-files-`)
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const [own, foreign] = ['own', 'foreign'].map((name) => {
    const { node } = nodeOn('sqlite', `${folder}/${name}.db`)
    return { node, mail: job(node, 'mail'), tx: new DatabaseSync(`${folder}/${name}.db`) }
  })
  await Promise.all([own.node.start(), foreign.node.start()])
  for (const { tx } of [own, foreign]) tx.exec('BEGIN IMMEDIATE')
  expect(() => own.mail.beginIn(foreign.tx, 1)).toThrow('would never run')
  expect(foreign.tx.prepare('SELECT id FROM holdfast_job').all()).toEqual([])
  expect(own.mail.beginIn(own.tx, 1).isNew).toBe(true)
  for (const { tx } of [own, foreign]) tx.close()
})

for (const engine of ['postgres', 'mariadb', 'mysql']) {
  engineSuite(engine, `the database of beginIn on ${engine}`, () => {
    const server = serverOf(engine)

    test('beginIn refuses another database with the same tables, and accepts its own in any state', async () => {
      const { node } = nodeOn(engine, server.url)
      const mail = job(node, 'mail')
      const own = await connect(engine, server.url)
      await own.query('CREATE DATABASE elsewhere')
      const url = Object.assign(new URL(server.url), { pathname: '/elsewhere' }).href
      const foreign = await connect(engine, url)
      async function beginIn(tx: pg.Client) {
        await tx.query('BEGIN')
        return mail.beginIn(tx, 1).finally(() => tx.query('COMMIT'))
      }
      await expect(beginIn(foreign)).rejects.toMatchObject({ code: 'configuration' })
      await job(nodeOn(engine, url).node, 'mail').begin(1)
      await expect(beginIn(foreign)).rejects.toThrow('would never run')

      await own.query(`DELETE FROM holdfast_job_name WHERE namespace = '${node.namespace}'`)
      expect(await mail.find((await beginIn(own)).id)).toMatchObject({ status: 'waiting' })
      if (engine !== 'postgres') return
      await own.query('CREATE SCHEMA tenant; SET search_path = tenant, public')
      await own.query(`DELETE FROM holdfast_job_name WHERE namespace = '${node.namespace}'`)
      await expect.poll(() => beginIn(own)).toMatchObject({ isNew: true })
      await own.query('DROP SCHEMA tenant')
    })

    test('a refused beginIn leaves no job, so its repeat makes the only one', async () => {
      await (await connect(engine, server.url)).query('CREATE DATABASE promoted')
      const url = Object.assign(new URL(server.url), { pathname: '/promoted' }).href
      await job(nodeOn(engine, url).node, 'mail').begin(1)
      const tx = await connect(engine, url)
      const scope = engine === 'postgres' ? 'SESSION CHARACTERISTICS AS' : 'SESSION'
      await tx.query(`SET ${scope} TRANSACTION ISOLATION LEVEL READ COMMITTED`)
      for (const options of [
        { tags: { to: 'ann' } },
        { id: 'one' },
        { unique: { key: 'ann' } },
        { debounce: { key: 'ann', delayMs: 60_000 } },
      ]) {
        const { node } = nodeOn(engine, server.url)
        const mail = job(node, 'mail')
        await tx.query('BEGIN')
        await expect(mail.beginIn(tx, 1, options)).rejects.toThrow('would never run')
        const { namespace } = node
        const store = await nodeOn(engine, url, namespace).node.port('jobs')
        await store.declare('mail', 'job')
        const { id, isNew } = await mail.beginIn(tx, 2, options)
        await tx.query('COMMIT')
        const stored = await tx.query(
          `SELECT id FROM holdfast_job WHERE scope LIKE '%${namespace}%'`,
        )
        expect
          .soft({ options, isNew, rows: stored.rows ?? stored[0] })
          .toEqual({ options, isNew: true, rows: [{ id }] })
      }
      const tags = await tx.query('SELECT 1 FROM holdfast_job_tag')
      expect(tags.rows ?? tags[0]).toHaveLength(1)
    })
  })
}
