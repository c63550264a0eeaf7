/** What a process that begins one job on Postgres and exits costs the server, and that its wake-up does not depend on its lifetime. */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { job } from '../../../../src/api/jobs.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { eventually, ownPostgres } from '../../../drivers/postgres/fixture.ts'

const sender = fileURLToPath(new URL('sender.live-child.mjs', import.meta.url))

async function setUp(settings) {
  const { server, pool, ask } = await ownPostgres(settings)
  const send = (fields = {}) =>
    new Promise((resolve) => {
      const given = { namespace: 'shop', url: server.url, feature: 'job', ...fields }
      execFile(process.execPath, [sender, JSON.stringify(given)], resolve)
    })
  expect(await send()).toBeNull() // migrates
  const listener = await pool.connect()
  onTestFinished(() => listener.release(true))
  const heard: string[] = []
  listener.on('notification', ({ payload }) => heard.push(payload.split(' ')[0]))
  await listener.query('listen holdfast_job')
  return { ask, send, heard, url: server.url }
}

engineSuiteWith(describe, { controlled: true })('postgres', 'a short process on Postgres', () => {
  it('runs four statements, and the last one also wakes the workers', async () => {
    const { ask, send, heard } = await setUp({ shared_preload_libraries: 'pg_stat_statements' })
    await ask('create extension pg_stat_statements')
    const counted = `select sum(calls)::int as calls from pg_stat_statements where query not like '%pg_stat_statements%'`
    for (const signal of [undefined, 'SIGKILL']) {
      await ask('select pg_stat_statements_reset()')
      await send({ signal })
      expect(await ask(counted)).toEqual([{ calls: 4 }])
      await eventually(() => heard.splice(0)).toEqual(['ready'])
    }
  })

  it('makes no worker poll for names that it rarely begins, however busy it is', async () => {
    const { url, heard } = await setUp({})
    const node = holdfast({ namespace: 'shop', otherwise: postgres(url), observe: [] })
    onTestFinished(() => node.stop())
    for (let index = 0; index < 20; index += 1) await job(node, `rare-${index}`).begin({})
    await eventually(() => heard).toEqual(Array(20).fill('ready'))
  })

  it('notifies in the transaction of beginIn, unless that could be prepared', async () => {
    const plain = await setUp({ max_prepared_transactions: '0' })
    await plain.send({ client: 'pg', signal: 'SIGKILL' })
    await eventually(() => plain.heard).toEqual(['ready'])

    const twoPhase = await setUp({ max_prepared_transactions: '2' })
    await twoPhase.send({ client: 'pg', signal: 'SIGKILL', isPrepared: true })
    await eventually(() => twoPhase.heard).toContain('~after')
    expect(await twoPhase.ask('select count(*)::int from holdfast_job')).toEqual([{ count: 2 }])
  })
})
