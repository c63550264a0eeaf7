/** A later version finishes the remote branches of a decided transaction. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { upstream } from '../../../../src/api/services.ts'
import { remoteBranch, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { upstreamName } from '../../../../src/core/runtime/http/client.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { fakeServices } from '../coordinator/fake-services.ts'

function define(node: HoldfastNode, version: number, shards: string, options = {}) {
  const place = twoPhaseCommit(node, 'place', { version, ...options })
  for (const shard of shards)
    place.step(shard, { remote: remoteBranch(`http://127.0.0.1/stock?shard=${shard}`) })
  return place
}

async function leaveDecided(fixture: NodeFixture, shards: string) {
  const { node, crash } = await fakeServices(fixture, ({ query }) => query.op === 'commit' && 503)
  await define(node, 1, shards).run(1, { id: 'order', until: 'decided' })
  await crash()
}

/** Runs a release for a minute. Its first call fails. */
async function deploy(fixture: NodeFixture, version: number, shards: string, options = {}) {
  const called: unknown[] = []
  const { node } = await fakeServices(fixture, ({ query }) => called.push(query.shard) === 1 && 503)
  const place = define(node, version, shards, options)
  await node.start()
  await sleep(node.runtime.timers, 60_000)
  const view = await place.find('order')
  await node.stop()
  return [view?.status, called.join('')]
}

it(
  'does not apply its own schema to the stored input',
  withNode(async (fixture) => {
    await leaveDecided(fixture, 'a')
    expect(await deploy(fixture, 2, 'a', { input: z.string() })).toEqual(['ended', 'aa'])
  }),
)

it(
  'retries the service that it has, and leaves another at that address to a version that has it',
  withNode(async (fixture) => {
    await leaveDecided(fixture, 'ab')
    expect(await deploy(fixture, 2, 'a')).toEqual(['parked', 'aa'])
    expect(await deploy(fixture, 3, 'ab')).toEqual(['ended', 'bb'])
  }),
)

it(
  'does not take a step with another name and a query for a renamed one',
  withNode(async (fixture) => {
    await leaveDecided(fixture, 'a')
    expect(await deploy(fixture, 2, 'b')).toEqual(['parked', ''])
    expect(await deploy(fixture, 3, 'ab')).toEqual(['ended', 'aa'])
  }),
)

it(
  'reports a renamed transaction, and finishes it once its name is defined again',
  withNode(async (fixture) => {
    await leaveDecided(fixture, 'a')
    const reports: unknown[] = []
    const event = (name: string, fields: unknown) =>
      name === 'transactionUnclaimable' && reports.push(fields)
    const node = fixture.another({ observe: [{ event }] })
    twoPhaseCommit(node, 'renamed', { version: 1 }).step('a', {
      remote: remoteBranch('http://127.0.0.1/stock'),
    })
    await node.start()
    await sleep(node.runtime.timers, 60_000)
    await node.stop()
    expect(reports).toMatchObject([{ definition: 'place@1', waiting: 1 }])
    expect(await deploy(fixture, 2, 'a')).toEqual(['ended', 'aa'])
  }),
)

const at = (query: string, headers = {}) =>
  remoteBranch(`http://127.0.0.1/stock${query}`, { headers })

it.each([
  ['another query', 'parked', 'a', at('?shard=1'), at('?shard=2')],
  ['no query', 'parked', 'b', at('?shard=1'), at('')],
  ['other headers', 'parked', 'a', at('', { shard: '1' }), at('', { shard: '2' })],
  ['computed headers', 'ended', 'a', at('', () => ({ shard: '1' })), at('', () => ({}))],
  ['computed headers and another name', 'parked', 'b', at('', () => ({})), at('', () => ({}))],
  [
    'another name and token',
    'parked',
    'b',
    at('', { authorization: '1' }),
    at('', { authorization: '2' }),
  ],
  ['another token', 'ended', 'a', at('', { authorization: '1' }), at('', { authorization: '2' })],
  ['another name', 'ended', 'b', at('?shard=1'), at('?shard=1')],
])('a step with %s leaves it %s', (_, status, name, before, after) =>
  withNode(async (fixture) => {
    const release = (node: HoldfastNode, version: number) =>
      twoPhaseCommit(node, 'place', { version })
    const first = await fakeServices(fixture, () => 503)
    await release(first.node, 1)
      .step('a', { remote: before })
      .run(1, { id: 'order', until: 'decided' })
    await first.crash()
    const { node, calls } = await fakeServices(fixture)
    const place = release(node, 2).step(name, { remote: after })
    await node.start()
    await sleep(node.runtime.timers, 60_000)
    expect([(await place.find('order'))?.status, calls.length]).toEqual([
      status,
      status === 'ended' ? 1 : 0,
    ])
    release(node, 1).step('a', { remote: before })
    expect(await place.wait('order')).toMatchObject({ status: 'rolled-back' })
    await node.stop()
  })(),
)

it.each([
  [undefined, undefined, 'ended'],
  ['stock', 'stock', 'ended'],
  ['stock', 'stock-east', 'parked'],
])('a step whose fetch was of the upstream %s and is of %s leaves it %s', (before, after, status) =>
  withNode(async (fixture) => {
    function define(node: HoldfastNode, version: number, status: number, name?: string) {
      // The simulator has no HTTP client, so only the name is that of the real `fetch`.
      const real = name && upstream(node, name, { endpoints: ['127.0.0.1:1'] }).fetch
      const fetch = Object.assign(async () => new Response('', { status }), {
        [upstreamName]: Object(real)[upstreamName],
      })
      const remote = remoteBranch('http://127.0.0.1/stock', { fetch })
      return twoPhaseCommit(node, 'place', { version }).step('a', { remote })
    }
    const first = await fakeServices(fixture)
    await define(first.node, 1, 503, before).run(1, { id: 'order', until: 'decided' })
    await first.crash()
    const { node } = await fakeServices(fixture)
    const place = define(node, 2, 200, after)
    await node.start()
    await sleep(node.runtime.timers, 60_000)
    expect(await place.find('order')).toMatchObject({ status })
    await node.stop()
  })(),
)
