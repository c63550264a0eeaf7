/** What a rollout and a balancer make of slow and rejected calls of an upstream. */
import { expect, it } from 'vitest'
import { registration, rollout, upstream } from '../../../../src/api/services.ts'
import { UnavailableError } from '../../../../src/core/errors/application-errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

/** The duration of a call and its status, from a random fraction. */
type Server = (fraction: number) => readonly [tookMs: number, status: number]

const quick: Server = () => [5, 200]
const oftenSlow: Server = (fraction) => [fraction < 0.3 ? 500 : 5, 200]
const rejecting =
  (share: number, status: number): Server =>
  (fraction) => [1, fraction < share ? status : 200]

async function answer({ runtime }, server: Server): Promise<void> {
  const [tookMs, status] = server(runtime.random.fraction('test'))
  await sleep(runtime.timers, tookMs)
  if (status !== 200) throw Object.assign(new Error('rejected'), { response: { status } })
}

it.each<[string, Server, Server, string, string[]?]>([
  ['both releases lose hedges', oftenSlow, oftenSlow, 'committed'],
  ['only the canary loses hedges', quick, oftenSlow, 'rolled-back'],
  ['the only old process is as slow', oftenSlow, oftenSlow, 'committed', ['a1', 'b1']],
  ['the only old process is quick', quick, oftenSlow, 'rolled-back', ['a1', 'b1']],
  ['the canary answers only 404', quick, rejecting(1, 404), 'rolled-back'],
  ['the canary answers only 429', quick, rejecting(1, 429), 'rolled-back'],
  ['the canary rejects some calls', quick, rejecting(0.2, 400), 'committed'],
  ['both releases reject most calls', rejecting(0.9, 404), rejecting(0.9, 404), 'committed'],
])('a rollout in which %s', (_, present, next, status, processes = ['a1', 'a2', 'b1']) =>
  withNode(async ({ node, another }) => {
    const hosts = processes.map((process) => {
      const runtime = { ...node.runtime, identity: { ...node.runtime.identity, process } }
      const host = another({ release: process[0], runtime })
      registration(host, 'users', { address: `${process}:80` })
      return host
    })
    const canary = rollout(node, 'users', {
      service: 'users',
      percents: [50, 100],
      everyMs: 2_000,
      callsMin: 100,
      healthy: ({ errorShare }) => errorShare < 0.05,
    })
    const users = upstream(node, 'users', { timeoutMs: 900, ejectSlow: false })
    for (const one of [...hosts, node]) await one.start()
    await canary.begin({ release: 'b' }, { id: 'b' })
    await sleep(node.runtime.timers, 1_000)
    let user = 0
    const call = () =>
      users.run(({ address }) => answer(node, address[0] === 'a' ? present : next), {
        idempotent: true,
        key: `user-${user++}`,
      })
    for (let round = 0; round < 100 && !(await canary.find('b'))?.end; round++) {
      await Promise.allSettled(Array.from({ length: 20 }, call))
      await sleep(node.runtime.timers, 200)
    }
    expect((await canary.find('b'))?.end?.status).toBe(status)
    for (const host of hosts) await host.stop()
  })(),
)

const unavailable = Object.assign(new Error('starting'), { response: { status: 503 } })

it.each([
  ['responds with 503 for a minute', unavailable, 60_000, 'committed'],
  ['cannot be reached for a minute', new UnavailableError('refused'), 60_000, 'committed'],
  ['never gets ready', unavailable, Number.POSITIVE_INFINITY, 'rolled-back'],
])('without health checks, a canary with a process that %s', (_, error, readyMs, status) =>
  withNode(async ({ node, another }) => {
    const { clock, timers, identity } = node.runtime
    const hosts = ['a1', 'b1', 'b2'].map((process) => {
      const runtime = { ...node.runtime, identity: { ...identity, process } }
      const host = another({ release: process[0], runtime })
      registration(host, 'users', { address: `${process}:80` })
      return host
    })
    const canary = rollout(node, 'users', {
      service: 'users',
      percents: [50, 100],
      everyMs: 20_000,
      callsMin: 40,
      healthy: ({ errorShare }) => errorShare < 0.1,
    })
    const users = upstream(node, 'users', { timeoutMs: 900 })
    for (const one of [...hosts, node]) await one.start()
    await canary.begin({ release: 'b' }, { id: 'b' })
    await sleep(timers, 1_000)
    const beganMs = clock.monotonicMs()
    const elapsedMs = () => clock.monotonicMs() - beganMs
    let trials = 0
    function serve({ address }: { address: string }): void {
      if (elapsedMs() >= { a1: 0, b1: readyMs, b2: 1.2 * readyMs }[address.slice(0, 2)]) return
      if (elapsedMs() < 300_000) trials += 1
      throw error
    }
    for (let user = 0; user < 2_000 && !(await canary.find('b'))?.end; user++) {
      await users.run(serve, { key: `user-${user}` }).catch(() => {})
      await sleep(timers, 200)
    }
    expect((await canary.find('b'))?.end?.status).toBe(status)
    expect(elapsedMs()).toBeGreaterThan(Math.min(readyMs, 300_000))
    expect(trials).toBeLessThan(60)
    for (const host of hosts) await host.stop()
  })(),
)

it(
  'an endpoint that answers 429 at once gets less than its share',
  withNode(async ({ node }) => {
    const users = upstream(node, 'users', { endpoints: ['a:80', 'b:80', 'c:80'], timeoutMs: 900 })
    const calls = Array.from({ length: 300 }, async (_, index) => {
      await sleep(node.runtime.timers, index * 20)
      await users.run(({ address }) =>
        answer(node, address === 'a:80' ? rejecting(1, 429) : () => [100, 200]),
      )
    })
    const rejected = (await Promise.allSettled(calls)).filter(({ status }) => status === 'rejected')
    expect(rejected.length).toBeLessThan(50)
  }),
)

it.each<[string, Server]>([
  ['fails', rejecting(1, 500)],
  ['times out', () => [1_000, 200]],
])('a call that %s on every endpoint leaves each its share of the others', (_, everywhere) =>
  withNode(async ({ node }) => {
    const users = upstream(node, 'users', { endpoints: ['a:80', 'b:80'], timeoutMs: 900 })
    const served = { 'a:80': 0, 'b:80': 0 }
    const calls = Array.from({ length: 600 }, async (_, index) => {
      await sleep(node.runtime.timers, index * 40)
      const server = index % 20 === 0 ? everywhere : quick
      await users.run(
        ({ address }) => {
          if (server === quick) served[address] += 1
          return answer(node, server)
        },
        { idempotent: true },
      )
    })
    await Promise.allSettled(calls)
    expect(Math.min(...Object.values(served))).toBeGreaterThan(150)
  })(),
)
