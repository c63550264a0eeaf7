/** Requests during or between which the session's id changes, in all four frameworks. */
import { randomUUID } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type HoldfastNode, holdfast } from 'holdfast'
import { type Sessions, sessions } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { idempotency } from 'holdfast/transactions'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { aborted, type Call, frameworks, type Login, patiently } from './frameworks.ts'

describe.each(Object.entries(frameworks))('%s', (_name, start) => {
  let folder: string
  let node: HoldfastNode
  let logins: Sessions<Login>
  let server: Server
  let handler: (call: Call) => Promise<object>

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-session-changes-'))
    node = holdfast({ namespace: 'web', otherwise: sqlite(join(folder, 'web.db')), observe: [] })
    logins = sessions<Login>(node, 'logins', {
      idleMs: 3_600_000,
      owner: ({ user }) => (user === 'guest' ? undefined : user),
    })
    const rate = tokenBucket({ count: 1, everyMs: 1_000 })
    server = await start({
      node,
      logins,
      ready: () => true,
      limit: limiter(node, 'all', { rate, outage: 'allow' }),
      charges: idempotency(node, 'charges', { ttlMs: 600_000 }),
      handle: (call) => handler(call),
    })
    server.keepAliveTimeout = 600_000
    await node.start()
  })
  afterAll(async () => {
    server.close().closeAllConnections()
    await node.stop()
    rmSync(folder, { recursive: true })
  })

  async function post(path: string, cookie = '', key = '') {
    const { port } = server.address() as AddressInfo
    const response = await fetch(`http://127.0.0.1:${port}/${path}`, {
      method: 'POST',
      body: '{}',
      headers: { 'content-type': 'application/json', 'idempotency-key': key, cookie },
    })
    return {
      status: response.status,
      json: await response.json().catch(() => undefined),
      cookie: response.headers.getSetCookie()[0]?.split(';')[0],
      isReplay: response.headers.has('idempotent-replayed'),
    }
  }
  const login = async (user: string) =>
    `__Host-logins=${(await logins.create({ user, cart: [] })).id}`

  it('IK-2: a retry after the guest has logged in does not run again', async () => {
    const guest = await login('guest')
    handler = async () => ({})
    await post('once', guest, 'order')
    handler = ({ session }) => session.renew((data) => ({ ...data, user: 'ann' }))
    const { cookie } = await post('plain', guest)
    expect((await post('once', cookie, 'order')).isReplay).toBe(true)
  })

  it.each(['guest', 'ann'])(
    'IK-2: a repeat with the session of %s that the request has created does not run again',
    async (user) => {
      const key = `sign-up-${user}`
      handler = ({ session }) => session.create({ user, cart: [] })
      const { cookie } = await post('once', '', key)
      for (const sent of [cookie, '']) expect((await post('once', sent, key)).isReplay).toBe(true)
    },
  )

  it.each([
    ['none', 'guest', 201, 422],
    ['none', 'ann', 201, 422],
    ['guest', 'guest', 422, 422],
    ['guest', 'ann', 422, 422],
    ['guest', 'none', 422, 422],
    ['ann', 'none', 422, 422],
    ['ann', 'ended', 422, 422],
    ['ann', 'ann', 201, 201],
  ])(
    'IK-2: no key runs again when the session changes from %s to %s',
    async (before, after, ...expected) => {
      const statuses = []
      let runs = 0
      handler = async () => ({ run: ++runs })
      for (const key of [randomUUID(), `${before}-${after}`]) {
        const first = before === 'none' ? '' : await login(before)
        await post('once', first, key)
        if (after === 'ended') await logins.delete(first.split('=')[1] as string)
        const second = { none: '', ended: first }[after] ?? (await login(after))
        statuses.push((await post('once', second, key)).status)
      }
      expect(statuses).toEqual(expected)
      expect(runs).toBe(2)
    },
  )

  it('IK-2: a key that is not random runs after a 401 and a login, and then stays with that session', async () => {
    handler = async ({ session }) => session.require()
    expect((await post('once', '', 'pay')).status).toBe(401)
    const guest = await login('guest')
    handler = ({ httpError }) => Promise.reject(httpError(503))
    expect((await post('once', guest, 'pay')).status).toBe(503)
    handler = async () => ({})
    const refused = await post('once', await login('guest'), 'pay')
    expect(refused.json).toMatchObject({ status: 422, code: 'id-reused', outcome: 'unknown' })
    expect(await post('once', guest, 'pay')).toMatchObject({ status: 201, isReplay: false })
  })

  it('IK-2: a random key that has failed runs again after a login, with the same requestId', async () => {
    const key = randomUUID()
    handler = async ({ session }) => session.require()
    expect((await post('once', '', key)).status).toBe(401)
    const ids: unknown[] = []
    handler = async ({ requestId, httpError }) => {
      if (ids.push(requestId) === 1) throw httpError(503)
      return {}
    }
    expect((await post('once', await login('guest'), key)).status).toBe(503)
    expect((await post('once', await login('ann'), key)).status).toBe(201)
    expect(ids[1]).toBe(ids[0])
  })

  it.each(['join', `join-${randomUUID()}`])(
    'IK-2: two users can have the same key %#',
    async (key) => {
      handler = async ({ session }) => session.require()
      for (const user of ['ann', 'bob', 'ann'])
        expect((await post('once', await login(user), key)).json).toMatchObject({ user })
    },
  )

  it.each([
    ['a login', 'guest', (data: Login) => ({ user: 'ann', cart: [...data.cart, randomUUID()] })],
    ['a new privilege', 'ann', (data: Login) => ({ ...data, cart: ['verified'] })],
  ])('%s that is submitted twice succeeds twice', async (_, user, change) => {
    const cookie = await login(user)
    handler = ({ session }) => session.renew(change)
    const responses = await Promise.all([post('plain', cookie), post('plain', cookie)])
    handler = async ({ session }) => session.require()
    for (const response of responses) {
      expect(response.status).toBe(201)
      expect((await post('plain', response.cookie)).json).toEqual(response.json)
    }
  })

  it('a second renew neither keeps a dropped privilege nor outlives a logout', async () => {
    const ann = await login('ann')
    handler = ({ session }) => session.renew((data) => ({ ...data, user: 'guest' }))
    await post('plain', ann)
    handler = ({ session }) => session.renew((data) => data)
    expect((await post('plain', ann)).status).toBe(401)

    const guest = await login('guest')
    const logIn = (data: Login) => ({ ...data, user: 'eve' })
    handler = ({ session }) => session.renew(logIn)
    await post('plain', guest)
    handler = ({ session }) => logins.deleteAll('eve').then(() => session.renew(logIn))
    expect((await post('plain', guest)).status).toBe(401)
  })

  it('the changes of one request take effect in order', async () => {
    handler = async ({ session }) => {
      await Promise.all([session.renew(), session.update((data) => ({ ...data, cart: [1] }))])
      return session.require()
    }
    expect((await post('plain', await login('ann'))).json).toMatchObject({ cart: [1] })
  })

  it('a handler that is past its deadline cannot replace the id that the client keeps', async () => {
    const cookie = await login('ann')
    const late: Call[] = []
    handler = async (call) => {
      await aborted(call.signal)
      late.push(call)
      return {}
    }
    expect((await post('hurried', cookie)).status).toBe(504)
    await expect.poll(() => late, patiently).toHaveLength(1)
    const { session } = late[0] as Call
    for (const replace of [() => session.renew(), () => session.create({ user: 'bob', cart: [] })])
      await expect(replace()).rejects.toMatchObject({ code: 'cancelled', outcome: 'not-applied' })
    handler = ({ session }) => session.update((data) => data)
    expect((await post('plain', cookie)).json).toMatchObject({ user: 'ann' })
  })
})
