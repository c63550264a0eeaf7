import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { holdfast, refuse } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { workflow } from 'holdfast/jobs'
import { OutcomeUnknownError } from 'holdfast/ports'
import {
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from 'holdfast/testing/engines'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { connect, sql } from '../../sharding/connect.mjs'

const engineSuite = engineSuiteWith(describe)
const starts = {
  sqlite: undefined,
  postgres: postgresServer,
  mariadb: mariadbServer,
  mysql: mysqlServer,
}

for (const [engine, start] of Object.entries(starts)) {
  engineSuite(start === undefined ? [] : [engine], `flow.transaction on ${engine}`, () => {
    let folder: string
    let server: EngineServer | undefined
    let database: Awaited<ReturnType<typeof connect>>
    beforeAll(async () => {
      folder = mkdtempSync(join(tmpdir(), 'holdfast-workflows-'))
      server = await start?.()
      database = await connect(server?.url ?? join(folder, 'own.db'))
      // The MySQL server requires a primary key. `run` is not one, so that a second commit shows.
      const key = engine === 'mysql' ? ', id SERIAL PRIMARY KEY' : ''
      await database.ask(`CREATE TABLE credit (run VARCHAR(50)${key})`)
    })
    afterAll(async () => {
      await database.close()
      await server?.stop()
      rmSync(folder, { recursive: true, force: true })
    })

    const credits = async (id) =>
      (await database.ask(`SELECT run FROM credit WHERE run = '${id}'`)).length
    const credit = (tx, id, result) => {
      const inserted = sql(tx, `INSERT INTO credit (run) VALUES ('${id}')`)
      return engine === 'sqlite' ? result : inserted.then(() => result)
    }
    /** The database, with something that happens after each commit of the work. */
    const afterCommit = (act) => ({
      ...database,
      transaction: (work, options) =>
        database
          .transaction(work, options)
          .then((result) => (options === undefined ? result : act(result))),
    })
    async function started(run) {
      const node = holdfast({
        namespace: 'test',
        otherwise: sqlite(join(folder, 'jobs.db')),
        observe: [],
      })
      onTestFinished(() => node.stop({ drainMs: 0 }))
      const made = workflow(node, 'w', {}, run)
      await node.start()
      return { node, made }
    }

    test('commits once although its process stops before the result is stored', async () => {
      const body = (on) => (_, flow) =>
        flow.transaction('credit', on, (tx) => credit(tx, flow.id, new Date(7)))
      const first = await started(body(afterCommit(() => new Promise(() => {}))))
      await first.made.begin(null, { id: 'stopped' })
      await vi.waitFor(async () => expect(await credits('stopped')).toBe(1), 10_000)
      await first.node.stop({ drainMs: 0 })
      const { made } = await started(body(database))
      expect(await made.wait('stopped')).toEqual({ status: 'completed', result: new Date(7) })
      expect(await credits('stopped')).toBe(1)
    })

    test('finds out whether a last attempt without an answer has committed', async () => {
      const silent = afterCommit(() =>
        Promise.reject(new OutcomeUnknownError('the commit got no answer')),
      )
      const { made } = await started((_, flow) =>
        flow.transaction('credit', silent, (tx) => credit(tx, flow.id, 5n), { attemptsMax: 1 }),
      )
      expect(await made.run(null, { id: 'silent' })).toEqual({ status: 'completed', result: 5n })
      expect(await credits('silent')).toBe(1)
    })

    test('rolls back on a refusal or an error, and is then not compensated', async () => {
      const undone = []
      const { made } = await started((_, flow) => {
        const result = flow.id === 'refused' ? refuse('no') : () => 'not storable'
        const compensate = () => undone.push(flow.id)
        return flow.transaction('credit', database, (tx) => credit(tx, flow.id, result), {
          compensate,
        })
      })
      for (const id of ['refused', 'failed']) {
        expect((await made.run(null, { id })).status).toBe('failed')
        expect(await credits(id)).toBe(0)
      }
      expect(undone).toEqual([])
    })

    test('that has committed unnoticed is compensated with its result after a cancel', async () => {
      const undone = []
      const body = (on) => (_, flow) =>
        flow.transaction('credit', on, (tx) => credit(tx, flow.id, 'receipt'), {
          compensate: (result) => undone.push(result),
        })
      const first = await started(body(afterCommit(() => new Promise(() => {}))))
      await first.made.begin(null, { id: 'cancelled' })
      await vi.waitFor(async () => expect(await credits('cancelled')).toBe(1), 10_000)
      await first.made.cancel('cancelled')
      await first.node.stop({ drainMs: 0 })
      const { made } = await started(body(database))
      expect(await made.wait('cancelled')).toEqual({ status: 'cancelled' })
      expect(undone).toEqual(['receipt'])
    })

    test.runIf(engine === 'postgres')(
      'has its isolation, and retries conflicts within one attempt',
      async () => {
        const conflicts = ['serialization_failure', 'deadlock_detected']
        async function work(tx) {
          await credit(tx, 'conflict')
          if (conflicts.length > 0) await tx.query(`DO $$ BEGIN RAISE ${conflicts.pop()}; END $$`)
          return (await sql(tx, 'SHOW transaction_isolation'))[0].transaction_isolation
        }
        const { made } = await started((_, flow) =>
          flow.transaction('credit', database, work, { isolation: 'serializable', attemptsMax: 1 }),
        )
        expect(await made.run(null)).toEqual({ status: 'completed', result: 'serializable' })
        expect(await credits('conflict')).toBe(1)
      },
    )

    test('deletes the rows of completed runs after a week, and keeps those of runs that can continue', async () => {
      const body = async (_, flow) => {
        await flow.transaction('credit', database, (tx) => credit(tx, flow.id))
        if (flow.id === 'open') await flow.waitForSignal('never')
        if (flow.id === 'failed') throw new Error('down')
      }
      const first = await started(body)
      await first.made.begin(null, { id: 'open' })
      for (const id of ['ended', 'failed', 'recent']) await first.made.run(null, { id })
      await vi.waitFor(async () => expect(await credits('open')).toBe(1), 10_000)
      await first.node.stop()
      const [weekAgoMs, hourMs] = [Date.now() - 7 * 86_400_000, 3_600_000]
      await database.ask(
        `UPDATE holdfast_workflow_step SET at_ms = CASE run WHEN 'recent' THEN ${weekAgoMs + hourMs} ELSE ${weekAgoMs - hourMs} END`,
      )
      await (await started(body)).made.run(null, { id: 'young' })
      const left = async () =>
        (
          await database.ask(
            "SELECT run FROM holdfast_workflow_step WHERE run IN ('ended', 'failed', 'open', 'recent', 'young') ORDER BY run",
          )
        ).map(({ run }) => run)
      await vi.waitFor(
        async () => expect(await left()).toEqual(['failed', 'open', 'recent', 'young']),
        10_000,
      )
    })
  })
}
