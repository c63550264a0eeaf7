/** Whose idempotency key a request uses if it has no `owner`, in the middleware and at a public protocol endpoint. */
import { getRequestListener } from '@hono/node-server'
import express from 'express'
import { Hono } from 'hono'
import { describe, expect, it } from 'vitest'
import * as forExpress from '../../src/api/express.ts'
import * as forHono from '../../src/api/hono.ts'
import { procedure, serve, service } from '../../src/api/services.ts'
import { idempotency } from '../../src/api/transactions.ts'
import { backend, front, sendRequest } from '../features/services/gateway/fixture.ts'

type Headers = Record<string, string>

const uuid = '3f0c1c52-7b1e-4c5d-9a47-0d6e2f8b1a90'
const till = service('till', { procedures: { pay: procedure() } })
const jwt = (sub: string, iat: number) =>
  `e30.${Buffer.from(JSON.stringify({ sub, iat })).toString('base64url')}.c2ln`
const from = (address: string) => ({ 'x-forwarded-for': address })

/** @returns sends a payment, and gives its number, or else the status. */
async function payments(kind: string, bodyOf = (_caller: Headers) => '{}') {
  let count = 0
  const shop = await front([], {}, (node) => {
    const charges = idempotency(node, 'calls', { ttlMs: 600_000 })
    serve(node, till, {
      pay: async (_, { id }) => Object(await charges.run(id, 0, async () => ++count)).response,
    })
    return {
      proxyHops: 1,
      routes: [{ service: till, procedures: ['pay'], headers: ['x-access-token'] }],
    }
  })
  const charges = idempotency(shop.node, 'charges', { ttlMs: 600_000 })
  const userOf = (id: string | undefined) => id && { id }
  const inExpress = express()
    .use((request, _, next) => {
      Object.assign(request, { user: userOf(request.get('x-user')) })
      next()
    })
    .use(forExpress.idempotent(charges), (_, response) => void response.json(++count))
  const inHono = new Hono<{ Variables: { user: unknown } }>()
    .use((c, next) => {
      c.set('user', userOf(c.req.header('x-user')))
      return next()
    })
    .post(forHono.idempotent(charges), (c) => c.json(++count))
  const url =
    kind === 'endpoint'
      ? `${shop.url}/till/v1/pay`
      : `http://${await backend(kind === 'Hono' ? getRequestListener(inHono.fetch) : inExpress)}`
  return async (key: string, ...callers: Headers[]) => {
    const results: unknown[] = []
    for (const caller of callers) {
      const headers = { 'content-type': 'application/json', 'idempotency-key': key, ...caller }
      const { status, body } = await sendRequest(url, bodyOf(caller), { headers })
      results.push(status === 200 ? Number(body) : status)
    }
    return results
  }
}

describe.each(['Express', 'Hono', 'endpoint'])('%s', (kind) => {
  it.each(kind === 'endpoint' ? ['order-1', uuid] : ['order-1'])(
    'IK-2: each credential has its own key %s',
    async (key) => {
      const pay = await payments(kind)
      const credentials = [
        (name: string) => ({ 'x-api-key': name }),
        (name: string) => ({ cookie: `access_token=${jwt(name, 1)}` }),
        (name: string) => ({ authorization: `Bearer ${name}` }),
        // To the middleware, the same request with another session cookie may be a retry.
        (name: string) => ({ cookie: `theme=dark; connect.sid=${name}` }),
      ]
      for (const route of [{}, from('198.51.100.9')]) {
        const results: unknown[] = []
        for (const [at, of] of credentials.entries())
          results.push(
            ...(await pay(`${at}-${key}`, { ...of('ann'), ...route }, { ...of('bob'), ...route })),
          )
        expect(results).toEqual(
          kind === 'endpoint' ? [1, 2, 3, 4, 5, 6, 7, 8] : [1, 2, 3, 4, 5, 6, 7, 422],
        )
      }
      const cookies = [
        'connect.sid=ann',
        '_hjSession_1=2; csrf_token=3; connect.sid=ann; theme=light',
      ]
      const [first, retry] = await pay('order-2', ...cookies.map((cookie) => ({ cookie })))
      expect(retry).toBe(first)
    },
  )

  it('IK-2: without a credential, cookies or the address separate keys that are not random', async () => {
    const pay = await payments(kind, ({ cookie, ...address }) =>
      JSON.stringify({ of: cookie?.split(';')[0] ?? address }),
    )
    const callers = [
      from('198.51.100.1'),
      from('198.51.100.2'),
      { cookie: 'u=a' },
      { cookie: 'u=b' },
    ]
    expect(await pay('order-1', ...callers, ...callers)).toEqual([1, 2, 3, 4, 1, 2, 3, 4])
    expect(await pay('order-1', { cookie: 'u=a; _ga=2', ...from('198.51.100.3') })).toEqual([3])
  })

  it('IK-2: a credential in any header keeps a response from other users, but not from a retry', async () => {
    const pay = await payments(kind)
    const [ann, bob] = ['ann', 'bob'].map((name) => ({ 'x-access-token': name }))
    const proxied = {
      traceparent: '00-1-2-01',
      'x-request-id': '2',
      via: '1.1 edge',
      'cf-ray': '3',
      'x-retry-count': '1',
    }
    const other = kind === 'endpoint' ? 2 : 422
    expect(await pay('order-1', ann, bob, { ...ann, ...proxied })).toEqual([1, other, 1])
  })

  it('IK-2: a random key is recognised from another network', async () => {
    const pay = await payments(kind)
    const moved = { ...from('203.0.113.1'), cookie: '_ga=1; AWSALB=2' }
    expect(await pay(uuid, from('198.51.100.1'), moved)).toEqual([1, 1])
  })
})

it.each(['Express', 'Hono'])(
  'IK-2: in %s, a known user with another credential gets neither a replay nor a second payment',
  async (kind) => {
    const pay = await payments(kind)
    const tokens = ['old', 'new'].map((token) => ({ 'x-user': '7', authorization: token }))
    expect(await pay('a', ...tokens)).toEqual([1, 422])
    const cookies = [1, 2].map((iat) => ({ cookie: `token=${jwt('ann', iat)}` }))
    expect(await pay('b', ...cookies)).toEqual([2, 422])
    const authorization = `Basic ${btoa('staging:secret')}`
    const gated = ['sid=ann', 'sid=bob'].map((cookie) => ({ authorization, cookie }))
    expect(await pay('c', ...gated)).toEqual([3, 422])
    expect(await pay(uuid, { cookie: 'u=ann' }, { cookie: 'u=bob' })).toEqual([4, 422])
    const opaque = ['old', 'old', 'new'].map((token) => ({ authorization: `Bearer ${token}` }))
    expect(await pay(`d-${uuid}`, ...opaque)).toEqual([5, 5, 422])
    expect(await pay('e', from('198.51.100.1'), from('203.0.113.1'))).toEqual([6, 422])
    const keyed = { 'x-api-key': 'app' }
    expect(await pay('f', { ...keyed, 'x-user': '7' }, keyed)).toEqual([7, 422])
  },
)
