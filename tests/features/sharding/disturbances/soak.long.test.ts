/**
 * A sharded shop begins on the real build of the previous release, is upgraded process by process to Kysely on `pool()`, and reshards
 * again and again under kills. Every read, and the databases after each resharding, must agree with the oracle.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'
import type { DurableView, End } from '../../../../src/core/ports/durable.ts'
import { ofType } from '../../jobs/disturbances/history.ts'
import { type Deployment, deployment, type TestProcess } from '../../jobs/disturbances/processes.ts'
import { build } from '../../jobs/disturbances/run.ts'
import {
  describeSoak,
  engineSuite,
  minutes,
  oldBuild,
  progressPrinter,
  seed,
  timeout,
} from '../../jobs/disturbances/soak/suite.ts'
import { type Random, seededRandom } from '../../jobs/disturbances/workload.ts'
import { type Fixture, fixture } from '../fixture.ts'
import { urlsOf } from '../resharding/movers.ts'
import { type Call, createOracle, type Meter, type Row, schema } from './oracle.ts'

const names = ['a', 'b', 'c'] as const
/** Only guards against hanging. */
const patienceMs = 180_000

/** Two processes behind a balancer. The first one begins the reshardings, and so moves the rows. */
function createShop(
  deployed: Deployment,
  settings: { engine: string; url: string },
  random: Random,
) {
  const members: TestProcess[] = []
  let starts = 0
  async function call<Value>(command: string, argument: unknown) {
    type Reply = { value?: unknown; outcome?: string; error?: string }
    let wasUnknown = false
    for (const endMs = Date.now() + patienceMs; ; await sleep(500)) {
      const member = command === 'reshard' ? members[0] : random.pick([...members, members[0]])
      const reply: Reply = (await member
        ?.call<Reply>(command, argument)
        .catch((error) => ({ outcome: 'unknown', error: error.message }))) ?? {
        outcome: 'not-applied',
      }
      if (reply.outcome === undefined) return { value: reply.value as Value, wasUnknown }
      const failure = `${command} ${JSON.stringify(argument)} failed as ${reply.outcome}: ${reply.error}`
      deployed.history.record({
        type: 'call-failed',
        id: command,
        outcome: reply.outcome,
        error: failure,
      })
      if (reply.outcome === 'invalid' || Date.now() > endMs) throw new Error(failure)
      wasUnknown ||= reply.outcome === 'unknown'
    }
  }
  return {
    members,
    call: call satisfies Call,
    async start(release: 'old' | 'new'): Promise<void> {
      const code = release === 'old' ? { build: oldBuild() } : { build, hasPool: true }
      members.push(await deployed.start({ ...settings, ...code, name: `${release}-${++starts}` }))
    },
    stopFirst: async (signal: 'SIGKILL' | 'SIGTERM') => members.shift()?.signal(signal),
  }
}

async function soak({ engine, databases, server }: Fixture, deployed: Deployment): Promise<void> {
  const print = progressPrinter(`of shards on ${engine}`)
  const random = seededRandom(seed, `reshardings ${engine}`)
  const shards = await databases(names, ...schema)
  const settings = { engine, url: server().url, urls: urlsOf(shards) }
  const { members, call, start, stopFirst } = createShop(
    deployed,
    settings,
    seededRandom(seed, 'balancer'),
  )
  const oracle = createOracle(call, seededRandom(seed, 'clients'))
  let [reshardings, interruptions] = [0, 0]
  let holders: readonly string[] = names
  const find = async (id: string) => (await call<DurableView<End>>('find', id)).value

  async function reshard(
    keysMax: number,
    disturb: (id: string) => Promise<unknown>,
  ): Promise<void> {
    const id = `resharding-${++reshardings}`
    let target = holders
    while (`${target}` === `${holders}`)
      target = random.shuffled(names).slice(0, random.between(1, 3)).sort()
    await oracle.underLoad(keysMax, async () => {
      await sleep(2_000)
      await call('reshard', { id, databases: target })
      await sleep(random.between(0, 2_000))
      if ((await find(id)).status === 'running') interruptions += 1
      const isCancelled = (await disturb(id)) === 'cancelled'
      const endMs = Date.now() + 2 * patienceMs
      while ((await find(id)).status !== 'ended' && Date.now() < endMs) await sleep(1_000)
      expect((await find(id)).end, id).toMatchObject({
        status: isCancelled ? 'rolled-back' : 'committed',
      })
      if (!isCancelled) holders = target
    })
    const rows: Row[] = []
    for (const name of names) {
      const own = await shards[name].ask('SELECT * FROM accounts LEFT JOIN orders USING (user_id)')
      expect(own.length > 0, `${name} has rows after ${id}`).toBe(holders.includes(name))
      rows.push(...(own as unknown as Row[]))
    }
    oracle.check(rows)
    const meters = await Promise.all(names.map((name) => shards[name].ask('SELECT * FROM meters')))
    oracle.checkMeters(meters.flat() as unknown as Meter[])
    print(`consistent after ${JSON.stringify({ reshardings, interruptions, ...oracle.counts })}`)
  }

  const replace = (signal: 'SIGKILL' | 'SIGTERM', release: 'old' | 'new' = 'new') =>
    stopFirst(signal).then(() => start(release))
  const disturbances: Record<string, (id: string) => Promise<unknown>> = {
    'mover-kill': () => replace('SIGKILL'),
    deploy: () => replace('SIGTERM'),
    async 'kill-all'() {
      await Promise.all([stopFirst('SIGKILL'), stopFirst('SIGKILL')])
      await Promise.all([start('new'), start('new')])
    },
    async 'server-restart'() {
      await server().kill()
      await server().restart()
    },
    async cancel(id) {
      const { value: isCancelled } = await call<boolean>('cancel', id)
      await sleep(random.between(0, 500))
      await replace('SIGKILL')
      return isCancelled && 'cancelled'
    },
  }

  print(`output in ${deployed.folder}`)
  await start('old')
  await start('old')
  for (const { userId, client, meters } of oracle.accounts)
    await members[0]?.call('open', { user_id: userId, client, revision: 0, meters: meters.length })
  await reshard(1, () => replace('SIGKILL', 'old'))
  await oracle.underLoad(1, () => replace('SIGTERM').then(() => sleep(15_000)))
  // The last process of the previous release leaves a resharding in flight.
  await reshard(1, () => replace('SIGKILL'))
  const endMs = Date.now() + minutes * 60_000
  while (Date.now() < endMs) {
    for (const [kind, disturb] of random.shuffled(Object.entries(disturbances))) {
      if (Date.now() >= endMs) break
      print(kind)
      await reshard(2, disturb)
      // Keeps the average CPU time low.
      await sleep(30_000)
    }
  }
  expect(interruptions).toBeGreaterThan(0)
  expect(ofType(deployed.history.read(), 'exited').filter(({ how }) => how === 'failed')).toEqual(
    [],
  )
}

describeSoak(() => {
  for (const engine of ['postgres', 'mysql'] as const) {
    engineSuite(engine, `a sharded shop on ${engine}`, () => {
      const servers = fixture(engine)
      it('keeps every acknowledged write through an upgrade and reshardings', {
        timeout,
      }, async () => {
        await using deployed = deployment(new URL('shop.live-child.mjs', import.meta.url))
        await soak(servers, deployed).catch((error) => {
          deployed.keepFolder()
          throw error
        })
      })
    })
  }
})
