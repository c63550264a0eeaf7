/** A worker starts at once although the sender exits or is frozen as soon as its call has resolved. Polls are 5 seconds apart. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import {
  engineSuiteWith,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'
import { features, openNode } from './service.mjs'

const sender = fileURLToPath(new URL('sender.live-child.mjs', import.meta.url))
const each = (names, fields) =>
  names.flatMap((feature) => fields.map((one) => ({ feature, ...one })))
const stops = [{ signal: 'exit' }, { signal: 'SIGSTOP' }, { signal: 'SIGKILL', earlier: 10 }]
const transactions = [
  { client: 'pg', signal: 'exit' },
  { client: 'pg', signal: 'exit', openMs: 3_000 },
  { client: 'pg', signal: 'SIGKILL', earlier: 10 },
  { client: 'kysely', signal: 'SIGSTOP', earlier: 10, openMs: 1_000 },
  { client: 'postgres.js', signal: 'exit', openMs: 1_000 },
]
const cases = {
  postgres: [...each(Object.keys(features), stops), ...each(['job'], transactions)],
  'two-phase': each(
    ['job'],
    [...transactions, { ...transactions[0], isPrepared: true, openMs: 500 }],
  ),
  outbox: each(['job'], transactions),
  sqlite: [
    ...each(['job', 'signal', 'queue'], stops),
    ...each(
      ['job'],
      [0, 3_000].map((openMs) => ({ client: 'sqlite', openMs })),
    ),
  ],
}

engineSuiteWith(describe, { controlled: true })(['postgres', 'redis'], 'stopped senders', () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-wake-ups-'))
  const servers = []
  const places = {}
  let count = 0
  beforeAll(async () => {
    for (const slots of ['0', '5'])
      servers.push(await postgresServer({ settings: { max_prepared_transactions: slots } }))
    servers.push(await redisServer())
    const [plain, twoPhase, redis] = servers.map(({ url }) => url)
    places.postgres = { url: plain }
    places['two-phase'] = { url: twoPhase }
    places.outbox = { url: redis, databaseUrl: plain }
  }, 60_000)
  afterAll(async () => {
    await Promise.all(servers.map((server) => server.stop()))
    rmSync(folder, { recursive: true })
  })

  for (const [place, all] of Object.entries(cases)) {
    it.each(all)(`${place}: %j`, { timeout: 30_000 }, async (sending) => {
      const namespace = `n${++count}`
      // In a shared file, the sender could freeze with the write lock while it deletes the address of a killed process.
      const given = {
        namespace,
        url: join(folder, `${namespace}.db`),
        ...places[place],
        ...sending,
      }
      const node = await openNode(given)
      onTestFinished(() => node.stop())
      let handledAtMs: number | undefined
      const { prepare } = features[given.feature](node, (text) => {
        if (text === 'last') handledAtMs ??= Date.now()
      })
      await node.start()
      await prepare?.()
      // An idle relay polls less and less often.
      if (place === 'outbox') await sleep(3_000)
      const child = spawn(process.execPath, [sender, JSON.stringify(given)], {
        stdio: ['ignore', 'pipe', 'inherit'],
      })
      onTestFinished(() => void child.kill('SIGKILL'))
      const storedAtMs = Number(String(await once(child.stdout, 'data')))
      await expect.poll(() => handledAtMs, { timeout: 6_000 }).toBeDefined()
      expect(handledAtMs - storedAtMs).toBeLessThan(700)
    })
  }
})
