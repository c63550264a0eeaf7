/** One table of cases for Hono, Express, Fastify and NestJS, over real connections. */
import { mkdtempSync, rmSync } from 'node:fs'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type HoldfastNode, holdfast, refuse } from 'holdfast'
import { type Sessions, sessions } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { span, traceRecorder } from 'holdfast/observability'
import { InvalidArgumentError as OwnInvalidArgumentError } from 'holdfast/ports'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { sleep } from 'holdfast/runtime'
import { nodeRuntime } from 'holdfast/runtime/nodejs'
import { idempotency } from 'holdfast/transactions'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../src/core/errors/errors.ts'
import { outline, traceId, traceparent } from '../core/observability/tracing/fixture.ts'
import { aborted, type Call, frameworks, type Login, latch, patiently } from './frameworks.ts'

describe.each(Object.entries(frameworks))('%s', (_name, start) => {
  const traces = traceRecorder()
  let folder: string
  /** It outlives the node, so that the last case can still ask the closed store. */
  let runtime: ReturnType<typeof nodeRuntime>
  let node: HoldfastNode
  let logins: Sessions<Login>
  let server: Server
  let url: string
  let handler: (call: Call) => Promise<object>
  let calls: Call[]
  let key: { 'idempotency-key': string }
  let isReady = true
  let bannedUser = ''

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-adapters-'))
    runtime = nodeRuntime()
    node = holdfast({
      namespace: 'web',
      otherwise: sqlite(join(folder, 'web.db')),
      runtime,
      observe: [traces],
    })
    const schema = z.object({
      user: z.string().refine((user) => user !== bannedUser),
      cart: z.array(z.unknown()),
    })
    logins = sessions<Login>(node, 'logins', {
      schema,
      idleMs: 3_600_000,
      owner: ({ user }) => (user === 'guest' ? undefined : user),
    })
    const rate = tokenBucket({ count: 1, everyMs: 86_400_000 })
    server = await start({
      node,
      logins,
      ready: () => isReady,
      limit: limiter(node, 'all', { rate, outage: 'allow' }),
      charges: idempotency(node, 'charges', { ttlMs: 600_000 }),
      handle(call) {
        calls.push(call)
        return handler(call)
      },
    })
    server.keepAliveTimeout = 600_000
    url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    await node.start()
  })
  afterAll(async () => {
    server.close().closeAllConnections()
    await node.stop()
    await runtime.close()
    rmSync(folder, { recursive: true })
  })
  beforeEach(({ task }) => {
    calls = []
    handler = async () => ({ run: calls.length })
    key = { 'idempotency-key': task.id }
  })

  async function post(path: string, headers = {}, body = {}, signal: AbortSignal | null = null) {
    const response = await fetch(`${url}/${path}`, {
      method: 'POST',
      body: JSON.stringify(body),
      signal,
      headers: { 'content-type': 'application/json', ...headers },
    })
    const text = await response.text()
    const fields: Record<string, string> = {}
    response.headers.forEach((value, name) => {
      fields[name] = value
    })
    expect(fields['x-outer']).toBe('kept')
    const json = text.startsWith('{') ? JSON.parse(text) : {}
    return {
      status: response.status,
      headers: fields,
      json,
      text,
      cookies: response.headers.getSetCookie(),
    }
  }
  const probe = async (path: string) => (await fetch(url + path, { method: 'HEAD' })).status
  const problem = (status: number, code: string) => ({
    status,
    json: { status, code },
    headers: { 'content-type': 'application/problem+json' },
  })
  const login = async (user: string) => ({
    cookie: `theme=dark; __Host-logins=${(await logins.create({ user, cart: [] })).id}`,
  })
  const replayed = { 'idempotent-replayed': 'true' }

  it.each([
    [new UnavailableError('down'), 504, 'unknown'],
    [new OutcomeUnknownError('no answer'), 504, 'unknown'],
    [new InvalidArgumentError('thrown by a Holdfast call'), 500, 'unknown'],
    [new OwnInvalidArgumentError('constructed by the handler'), 400, 'unknown'],
    [Object.assign(refuse('no such order'), { status: 404 }), 404, 'not-applied'],
    [refuse('sold out'), 409, 'not-applied'],
  ])('%s out of a handler has the status %i and the outcome %s', async (error, status, outcome) => {
    handler = () => Promise.reject(error)
    const reply = await post('plain')
    expect(reply).toMatchObject(problem(status, error.code))
    expect([reply.json.outcome, reply.headers['retry-after']]).toEqual([outcome, undefined])
  })

  it('TR-2: a request is a span that holds its handler, behind a body parser and other middleware', async () => {
    handler = () => span(node, 'handler', () => Promise.reject(new UnavailableError('busy')))
    const headers = { traceparent, 'content-type': 'application/json' }
    const body = JSON.stringify(['a'.repeat(90_000)])
    await (await fetch(new URL('/plain?secret', url), { method: 'POST', headers, body })).text()
    await expect.poll(() => outline(traces), patiently).toEqual(['POST /plain!', '.handler!'])
    const attributes = { 'url.path': '/plain', 'http.response.status_code': 504 }
    expect(traces.read(traceId)?.spans[0]).toMatchObject({ kind: 'server', attributes })
  })

  it('a bug shows nothing, and errors of the framework keep their status', async () => {
    handler = () => Promise.reject(new TypeError('password'))
    expect(await post('plain')).toMatchObject({
      status: 500,
      text: expect.not.stringContaining('password'),
    })
    handler = ({ httpError }) => Promise.reject(httpError(403))
    expect((await post('plain')).status).toBe(403)
  })

  it.each(['answers', 'throws'])(
    'a deadline answers 504, and a handler that %s later harms nobody',
    async (end) => {
      const { open, opened } = latch()
      handler = async ({ header }) => {
        await opened
        header('x-late', 'yes')
        return end === 'answers' ? {} : Promise.reject(refuse('late'))
      }
      const late = await post('hurried')
      expect(late).toMatchObject(problem(504, 'deadline-exceeded'))
      expect(late.json.outcome).toBe('unknown')
      await expect.poll(() => calls[0]?.signal.aborted, patiently).toBe(true)
      handler = async () => ({ opened: open() })
      expect((await post('plain')).status).toBe(201)
      expect(calls[1]?.signal.aborted).toBe(false)
    },
  )

  it('a limit answers 429 with its headers, before the handler', async () => {
    // On a slow machine the limiter may take its store for lost, and allow more.
    await expect.poll(async () => (await post('limited')).status, patiently).toBe(429)
    const attempt = async () => {
      calls = []
      return post('limited')
    }
    await expect.poll(attempt, patiently).toMatchObject({
      ...problem(429, 'limit-exceeded'),
      headers: {
        'ratelimit-policy': '"all";q=1;w=86400',
        'retry-after': expect.stringMatching(/^8\d{4}$/),
      },
    })
    expect(calls).toEqual([])
  })

  it('IK-1: one of two runs, and a repeat gets status, headers and body, but no cookie', async () => {
    const { open, opened } = latch()
    handler = async ({ header, body }) => {
      header('location', '/orders/7')
      header('set-cookie', 'secret=1')
      await opened
      return { body }
    }
    const send = () => post('once', key, { sku: 'søap' })
    const both = [send(), send()]
    expect(await Promise.race(both)).toMatchObject(problem(409, 'in-progress'))
    open()
    const created = {
      status: 201,
      json: { body: { sku: 'søap' } },
      headers: { location: '/orders/7' },
    }
    const first = (await Promise.all(both)).find(({ status }) => status !== 409)
    expect(first).toMatchObject({ ...created, cookies: ['secret=1'] })
    const headers = {
      ...created.headers,
      ...replayed,
      'content-type': first?.headers['content-type'],
    }
    expect(await send()).toMatchObject({ ...created, headers, cookies: [] })
    expect(calls).toHaveLength(1)
  })

  it('IK-2: a key belongs to its request and its owner', async () => {
    const eve = { ...key, authorization: 'Bearer eve' }
    await post('once', eve, { of: 'eve' })
    const reused = problem(422, 'id-reused')
    expect(await post('once', eve, { other: 1 })).toMatchObject(reused)
    expect(await post('once?other', eve, { of: 'eve' })).toMatchObject(reused)
    const joe = { ...key, authorization: 'Bearer joe' }
    expect(await post('once', joe, { of: 'eve' })).toMatchObject(problem(422, 'id-reused'))
    expect((await post('once', joe, { of: 'joe' })).json.run).toBe(2)
    const runs = []
    for (const user of ['ann', 'bob', 'ann']) {
      runs.push((await post('once', { ...key, ...(await login(user)) })).json.run)
    }
    expect(runs).toEqual([3, 4, 3])
    expect(new Set(calls.map(({ requestId }) => requestId)).size).toBe(4)
  })

  it('IK-2: each guest and user has its own keys, also across a new session id', async () => {
    const [one, other] = [await login('guest'), await login('guest')]
    handler = async ({ session }) => ({ run: calls.length, renewed: await session.renew() })
    const cookie = (await post('once', { ...key, ...one })).cookies[0]?.split(';')[0]
    expect((await post('once', { ...key, cookie })).headers).toMatchObject(replayed)
    expect((await post('once', { ...key, cookie }, { other: 1 })).status).toBe(422)
    handler = async () => ({ run: calls.length })
    const jwt = (sub: string) => ({ authorization: `Bearer e30.${btoa(`{"sub":"${sub}"}`)}.c2ln` })
    const runs = []
    for (const caller of [other, jwt('ann1-'), jwt('bob2-'), other, jwt('ann1-')]) {
      const body = { isGuest: caller === other }
      runs.push((await post('once', { ...key, ...caller }, body)).json.run)
    }
    expect(runs).toEqual([2, 3, 4, 2, 3])
    expect(new Set(calls.map(({ requestId }) => requestId)).size).toBe(4)
  })

  it('IK-5: a refusal is stored, a 503 and a 403 are not', async () => {
    handler = ({ httpError }) =>
      Promise.reject([httpError(503), httpError(403)][calls.length - 1] ?? refuse('sold out'))
    for (const status of [503, 403, 409, 409]) expect((await post('once', key)).status).toBe(status)
    // The first attempt may have had an effect.
    expect((await post('once', key)).json.outcome).toBe('unknown')
    expect(calls.map(({ requestId }) => requestId)).toEqual(Array(3).fill(calls[0]?.requestId))
  })

  it('IK-5: the error of a handler is stored, because it may have had an effect', async () => {
    handler = () => Promise.reject(new UnavailableError('down'))
    for (const _ of [1, 2])
      expect(await post('once', key)).toMatchObject(problem(504, 'unavailable'))
    expect(calls).toHaveLength(1)
  })

  it('IK-6: no key, a long key and a multipart body are refused', async () => {
    for (const headers of [
      {},
      { 'idempotency-key': '""' },
      { 'idempotency-key': 'k'.repeat(256) },
    ]) {
      expect(await post('once', headers)).toMatchObject(problem(400, 'invalid-argument'))
    }
    expect((await post('once', { ...key, 'content-type': 'multipart/form-data' })).status).toBe(415)
    expect(calls).toEqual([])
  })

  it.each([
    [60_000, 201],
    [9_000_000, 500],
  ])('a response of %i bytes is not kept, and its work is not repeated', async (length, status) => {
    handler = async () => ({ text: 'x'.repeat(length) })
    expect((await post('once', key)).status).toBe(status)
    expect(await post('once', key)).toMatchObject(problem(500, 'response-not-kept'))
    expect(calls).toHaveLength(1)
  })

  it('a client that goes does not abort the signal, and its repeat gets the response that it missed', async () => {
    const leaving = new AbortController()
    handler = async ({ signal }) => {
      leaving.abort()
      await sleep(node.runtime.timers, 50, { signal })
      return { charged: true }
    }
    await expect(post('once', key, {}, leaving.signal)).rejects.toThrow('aborted')
    await expect.poll(() => post('once', key), patiently).toMatchObject({ json: { charged: true } })
    expect(calls).toHaveLength(1)
  })

  it('work that outlasts its deadline is not done again', async () => {
    handler = ({ signal }) => aborted(signal).then(() => ({}))
    await expect
      .poll(() => post('hurried-once', key), patiently)
      .toMatchObject({ status: 201, headers: replayed })
    expect(calls).toHaveLength(1)
  })

  it('a wait that the deadline cancels is unknown, not "not applied"', async () => {
    handler = ({ signal }) => sleep(node.runtime.timers, 600_000, { signal }).then(() => ({}))
    expect(await post('hurried', key)).toMatchObject(problem(504, 'deadline-exceeded'))
    await expect.poll(() => calls.length, patiently).toBe(1)
    expect(await post('hurried-once', key)).toMatchObject(problem(504, 'deadline-exceeded'))
  })

  it('a handler that never answers is aborted, and does not run again', async () => {
    handler = () => new Promise(() => {})
    for (const _ of [1, 2]) expect((await post('held-briefly', key)).status).toBe(504)
    expect(calls.map(({ signal }) => signal.aborted)).toEqual([true])
  })

  it.each(['plain', 'once'])(
    'SS-3, SS-6: a login at /%s replaces the session, and a logout ends it',
    async (path) => {
      const before = await login('eve')
      handler = async ({ session, header }) => {
        header('set-cookie', 'theme=dark')
        await session.create({ user: 'ann', cart: [] })
        return session.renew()
      }
      const { cookies, headers } = await post(path, { ...before, ...key })
      const line =
        /^__Host-logins=\w{64}; Max-Age=2592000; Path=\/; HttpOnly; SameSite=Lax; Secure$/
      expect(cookies).toEqual(['theme=dark', expect.stringMatching(line)])
      expect(headers['cache-control']).toBe('no-store')
      const after = { cookie: cookies[1]?.split(';')[0] }
      handler = async ({ session }) => ({ ...session.require(), ended: await session.delete() })
      expect((await post('plain', before)).status).toBe(401)
      const cleared = [expect.stringContaining('=; Max-Age=0')]
      expect(await post('plain', after)).toMatchObject({ json: { user: 'ann' }, cookies: cleared })
      expect((await post('plain', after)).status).toBe(401)
    },
  )

  it('SC-1: a page of another origin cannot write with the cookie', async () => {
    const cookie = await login('ann')
    for (const page of [
      { origin: 'null' },
      { origin: 'https://blog.example', 'sec-fetch-site': 'same-site' },
    ]) {
      expect(await post('plain', { ...cookie, ...page })).toMatchObject(problem(403, 'forbidden'))
    }
    expect(calls).toEqual([])
    await post('plain', { ...cookie, origin: url })
    expect(calls).toHaveLength(1)
  })

  it('a new id reaches the client though the handler fails afterwards', async () => {
    handler = ({ session }) => session.renew().then(() => Promise.reject(refuse('no')))
    expect(await post('plain', await login('ann'))).toMatchObject({
      status: 409,
      cookies: [expect.any(String)],
    })
  })

  it('SS-1: twenty requests that have all read the session lose nothing', async () => {
    const cookie = await login('ann')
    const { open, opened } = latch()
    handler = async ({ session, body }) => {
      if (calls.length === 20) open()
      await opened
      return session.update((data) => ({ ...data, cart: [...data.cart, body] }))
    }
    await Promise.all(Array.from({ length: 20 }, (_, item) => post('plain', cookie, { item })))
    expect((await post('plain', cookie)).json.cart).toHaveLength(21)
  })

  it('SS-2: each bad session is refused by name, and no cookie is lost', async () => {
    const { cookie } = await login('cleo')
    const refused = (code: string) => ({ ...problem(401, code), cookies: [] })
    handler = async ({ session }) => session.require()
    expect(await post('plain')).toMatchObject(refused('session-missing'))
    for (const changed of [cookie.slice(0, -32) + '0'.repeat(32), `${cookie}%ff"`]) {
      expect(await post('plain', { cookie: changed })).toMatchObject(refused('session-refused'))
    }
    bannedUser = 'cleo'
    expect(await post('plain', { cookie })).toMatchObject(refused('session-unreadable'))
    bannedUser = ''
    expect((await post('plain', { cookie })).json.user).toBe('cleo')
    handler = ({ session }) => logins.deleteAll('cleo').then(() => session.update((data) => data))
    expect(await post('plain', { cookie })).toMatchObject(refused('session-ended'))
    expect(await post('plain', { cookie })).toMatchObject(refused('session-refused'))
  })

  it('the probes follow `ready`', async () => {
    isReady = false
    expect([await probe('/healthz'), await probe('/readyz')]).toEqual([200, 503])
    isReady = true
    await expect.poll(() => probe('/readyz?full'), patiently).toBe(200)
  })

  // Last, because it stops the node.
  it('SS-8: without its store nobody is logged in, and work that was done is not denied', async () => {
    const cookie = await login('ann')
    handler = () => node.stop({ drainMs: 0 }).then(() => ({ charged: true }))
    expect(await post('once', key)).toMatchObject({ status: 201, json: { charged: true } })
    expect(await post('once', key)).toMatchObject({
      status: 503,
      json: { code: 'closed', outcome: 'not-applied' },
    })
    handler = async ({ session }) => session.require()
    expect(await post('plain', cookie)).toMatchObject({ ...problem(504, 'closed'), cookies: [] })
    expect([await probe('/healthz'), await probe('/readyz')]).toEqual([503, 503])
  })
})
