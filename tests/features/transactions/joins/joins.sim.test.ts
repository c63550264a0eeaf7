/** Registrations as DTM's SDKs send them, at a replica that does not own the transaction. */
import { expect, it } from 'vitest'
import { remoteBranch, tcc, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { NodeFixture } from '../../../../src/testing/with-node.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { type Call, fakeServices } from '../coordinator/fake-services.ts'

const origin = 'http://127.0.0.1:81'
const allowed = `${origin}/branches/gift`
const joins = {
  url: 'http://127.0.0.1/joins',
  allow: [`${origin}/branches`],
  headers: { authorization: 'key' },
}
const remote = remoteBranch('http://127.0.0.1/stock')
const id = 'order/ä 1'
const data = '{"id":9007199254740993}'
const defineTcc = (node: HoldfastNode) =>
  tcc(node, 'place', { version: 1, joins }).step('a', { remote })
const defineXa = (node: HoldfastNode) =>
  twoPhaseCommit(node, 'place', { version: 1, joins }).step('a', { remote })

/** Begins a transaction whose first call waits for `respond`. */
async function begin(fixture: NodeFixture, define: typeof defineTcc | typeof defineXa = defineTcc) {
  const requests: Call[] = []
  let respond = (_status: number) => {}
  const response = new Promise((resolve) => {
    respond = resolve
  })
  const owner = await fakeServices(fixture, (call) => requests.push(call) === 1 && response)
  const replica = await fakeServices(fixture)
  const place = define(replica.node)
  await define(owner.node).begin(1, { id })
  await sleep(fixture.node.runtime.timers, 100)
  const { dtm = '', gid, trans_type } = requests[0]?.query ?? {}
  async function register(fields: object = {}, url = dtm): Promise<number> {
    const body = {
      gid,
      trans_type,
      branch_id: '01000001',
      confirm: allowed,
      cancel: allowed,
      data,
      ...fields,
    }
    let status = 0
    await place.handle(
      {
        method: 'POST',
        url: `${url}/registerBranch`,
        headers: { 'content-type': 'application/json' },
        body,
      },
      {
        headersSent: false,
        writeHead(code) {
          status = code
        },
        end() {},
      },
    )
    return status
  }
  const stop = () => Promise.all([owner.node.stop(), replica.node.stop()])
  return { owner, replica, place, requests, dtm, register, respond, stop }
}

it.each([
  [200, 'confirm'],
  [409, 'cancel'],
  [500, 'cancel'],
])('after %i a registered branch gets %s, with its data unchanged', (status, operation) =>
  withNode(async (fixture) => {
    const { owner, place, requests, register, respond, stop } = await begin(fixture)
    expect([await register(), await register(), await register({ data: '1' })]).toEqual([
      200, 200, 409,
    ])
    expect((await place.find(id))?.steps[1]).toMatchObject({ name: '01000001', address: allowed })
    respond(status)
    await place.wait(id)
    expect(owner.calls.slice(1).sort()).toEqual([
      `${operation} 010000 1`,
      `${operation} 01000001 ${data}`,
    ])
    expect(requests.filter(({ headers }) => headers.authorization)).toMatchObject([{ body: data }])
    expect(await register({ branch_id: '01000002' })).toBe(409)
    await stop()
  })(),
)

it(
  'exactly the acknowledged branches get the decision that they race with',
  withNode(async (fixture) => {
    const { owner, place, register, respond, stop } = await begin(fixture)
    const acknowledged = ['010000']
    await Promise.all(
      [0, 1, 2].map(async (lane) => {
        for (let n = 100 + lane; (await register({ branch_id: `${n}` })) === 200; n += 3)
          if (acknowledged.push(`${n}`) === 40) respond(200)
      }),
    )
    await place.wait(id)
    expect(
      owner.calls
        .slice(1)
        .map((call) => call.split(' ')[1])
        .sort(),
    ).toEqual(acknowledged.sort())
    await stop()
  }),
)

it(
  'a successor cancels a branch that registered while nobody ran the transaction',
  withNode(async (fixture) => {
    const { owner, replica, place, register } = await begin(fixture)
    await owner.crash()
    expect(await register()).toBe(200)
    await place.run(1, { id })
    expect(replica.calls).toContain(`cancel 01000001 ${data}`)
    await replica.node.stop()
  }),
)

it.each([
  ['another allow', { joins: { ...joins, allow: [`${origin}/staging`] } }],
  ['no joins', {}],
])('a process with %s parks the transaction, and calls no registered branch', (_, options) =>
  withNode(async (fixture) => {
    const { owner, replica, register } = await begin(fixture)
    await register()
    await owner.crash()
    await replica.node.stop()
    const { node, calls } = await fakeServices(fixture)
    const place = tcc(node, 'place', options).step('a', { remote })
    await node.start()
    await sleep(node.runtime.timers, 30_000)
    expect(await place.find(id)).toMatchObject({
      status: 'parked',
      reason: expect.stringContaining('joins.allow'),
    })
    expect(calls).toEqual(['cancel 010000 1'])
    await node.stop()
  })(),
)

it(
  'an XA callee that registers its own branch gets one commit',
  withNode(async (fixture) => {
    const { owner, place, requests, register, respond, stop } = await begin(fixture, defineXa)
    expect(await register({ branch_id: '010000', url: requests[0]?.query.phase2_url })).toBe(200)
    expect(await register({ url: allowed, data: undefined })).toBe(200)
    respond(200)
    await place.wait(id)
    expect(owner.calls.sort()).toEqual(['action 010000 1', 'commit 010000 1', 'commit 01000001 '])
    await stop()
  }),
)

it(
  'a bad registration gets a 4xx and writes nothing',
  withNode(async (fixture) => {
    const { replica, dtm, register, respond, stop } = await begin(fixture)
    for (const path of [
      '0/branches',
      '/branches2',
      '/branches/../x',
      '/branches/%2e%2e/x',
      '/branches/..%2Fx',
      '/branches/..;/x',
      '@127.0.0.1:81/branches',
    ])
      expect(await register({ cancel: origin + path }), path).toBe(403)
    for (const fields of [
      { gid: 1 },
      { trans_type: 'xa' },
      { branch_id: 'a' },
      { data: '{' },
      { data: 1 },
      { confirm: null },
      { cancel: `${allowed}?op=confirm` },
    ])
      expect(await register(fields), JSON.stringify(fields)).toBe(400)
    expect(await register({ data: `"${'x'.repeat(131_072)}"` })).toBe(413)
    expect(await register({ gid: '0'.repeat(32) })).toBe(404)
    for (const url of [
      joins.url,
      `${dtm}00`,
      `${dtm}0a`,
      `${dtm}ff`,
      dtm.replace(/\w{32}/, '0'.repeat(32)),
    ])
      expect(await register({}, url)).toBe(404)
    expect(replica.writes).toEqual([])
    expect(() => tcc(fixture.node, 'open', { version: 1, joins: { ...joins, allow: [] } })).toThrow(
      'joins.allow',
    )
    respond(200)
    await stop()
  }),
)
