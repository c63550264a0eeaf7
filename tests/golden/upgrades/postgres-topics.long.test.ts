/** This build and the previous release continue a topic of 0.2 on Postgres, through the migration of its positions and a failover. */
import { join } from 'node:path'
import pg from 'pg'
import { describe, onTestFinished, test } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith, postgresProfile } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { eventually } from '../../drivers/postgres/fixture.ts'
import { builtRelease, previousRelease, releases } from '../stores.mjs'

async function load(commit: string) {
  const dist = join(builtRelease(commit), 'dist')
  const modules = ['.', 'messaging', 'drivers/postgres'].map(
    (path) => import(join(dist, path, 'index.js')),
  )
  return Object.assign({}, ...(await Promise.all(modules)))
}

async function started(release, url: string, group: string) {
  const pool = new pg.Pool({ connectionString: url }).on('error', () => {})
  const node = release.holdfast({
    namespace: 'shop',
    otherwise: release.postgres(pool),
    observe: [],
  })
  onTestFinished(() => node.stop().then(() => pool.end()))
  const events = release.topic(node, 'events', { partitions: 1 })
  const got = new Set()
  events.group(group).consume((one) => void got.add(one), { concurrency: 1 })
  await node.start()
  const send = (text: string) =>
    eventually(() => events.send(text).then(() => 'sent', String)).toBe('sent')
  return { send, got: () => [...got], stop: () => node.stop() }
}

engineSuiteWith(describe, { controlled: true })('postgres', 'a topic of release 0.2', () => {
  test('both releases get what both send, before and after a failover', async () => {
    const profile = await postgresProfile('failover')
    onTestFinished(profile.stop)
    const first = await started(await load(releases['0.2']), profile.url, 'first')
    await first.send('before the migration')
    await first.stop()
    const current = await started({ holdfast, postgres, topic }, profile.url, 'current')
    const old = await started(await load(previousRelease), profile.url, 'old')
    const sent = ['before the migration']
    for (const when of ['before', 'after']) {
      if (when === 'after') await profile.failOver()
      await current.send(`current, ${when}`)
      await old.send(`old, ${when}`)
      sent.push(`current, ${when}`, `old, ${when}`)
      await eventually(() => [old.got(), current.got()]).toEqual([sent, sent])
    }
  })
})
