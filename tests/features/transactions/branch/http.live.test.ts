/** Both sides of the wire over real HTTP, and a branch in each framework. */
import type { RequestListener } from 'node:http'
import { json } from 'node:stream/consumers'
import { inspect } from 'node:util'
import { getRequestListener } from '@hono/node-server'
import { Controller, Module, Post, Req, Res } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import express from 'express'
import fastify from 'fastify'
import { Hono } from 'hono'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { branch, remoteBranch } from '../../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { HttpEndpoint } from '../../../../src/features/transactions/remote/endpoint.ts'
import { holdfast } from '../../../../src/node/index.ts'
import { caller, listen, shelf } from './fixture.ts'

let node: HoldfastNode
beforeEach(() => {
  node = holdfast({ namespace: 'wire', observe: [] })
})
afterEach(() => node.stop())

const mounts: Record<
  string,
  (endpoint: HttpEndpoint) => RequestListener | Promise<RequestListener>
> = {
  'node:http': ({ handle }) => handle,
  Express: ({ handle }) => express().post('/', handle),
  'Express with a JSON parser': ({ handle }) => express().use(express.json()).post('/', handle),
  'Express with a raw parser': ({ handle }) =>
    express()
      .use(express.raw({ type: '*/*' }))
      .post('/', handle),
  Hono: ({ fetch }) =>
    getRequestListener(new Hono().post('/', (c) => fetch(c.req.raw)).fetch, {
      overrideGlobalObjects: false,
    }),
  async Fastify({ handle }) {
    const app = fastify().post('/', handle)
    await app.ready()
    return app.routing
  },
  async NestJS({ handle }) {
    class Stock {
      reserve(request: express.Request, response: express.Response) {
        return handle(request, response)
      }
    }
    Req()(Stock.prototype, 'reserve', 0)
    Res()(Stock.prototype, 'reserve', 1)
    Post()(Stock.prototype, 'reserve', { value: Stock.prototype.reserve })
    Controller()(Stock)
    class App {}
    Module({ controllers: [Stock] })(App)
    const app = await NestFactory.create(App, { logger: false })
    return (await app.init()).getHttpAdapter().getInstance()
  },
}

const valid = 'gid=Zx9&branch_id=01&trans_type=tcc&op=try'
const post = (body: string) => ({
  method: 'POST',
  headers: { 'content-type': 'application/json' },
  body,
})

it.each(Object.entries(mounts))('mounts in %s', async (_, mount) => {
  const { reserve, read } = shelf(node)
  const url = await listen(await mount(reserve))
  const send = caller(node, remoteBranch(url))
  expect(await send('try', 'a', 3)).toEqual({ status: 'done', result: { units: 3 } })
  expect(await send('confirm', 'a', 3)).toEqual({ status: 'done' })
  expect(await send('try', 'b', 30)).toEqual({
    status: 'refused',
    reason: 'sold out',
    isFinal: true,
  })
  expect(await send('try', 'c', {})).toMatchObject({
    reason: expect.stringContaining('received object'),
  })
  expect(await send('cancel', 'c')).toEqual({ status: 'done' })
  expect((await fetch(`${url}?${valid}`, post('{'))).status).toBe(400)
  expect(read()).toEqual([7, 3])
})

it('rejects malformed and oversized requests, and changes nothing', async () => {
  const { reserve, db } = shelf(node)
  const statusOf = async (query: string, init: RequestInit) =>
    (await reserve.fetch(new Request(`http://127.0.0.1/?${query}`, init))).status
  const queries = [
    '',
    `${valid}&op=cancel`,
    `${valid}&dtm=x`,
    valid.replace('tcc', 'saga'),
    valid.replace('try', 'commit'),
    valid.replace('Z', '%00'),
  ]
  for (const query of queries) expect(await statusOf(query, post('1'))).toBe(400)
  expect(await statusOf(valid, post('"x"'))).toBe(400)
  expect(await statusOf(valid, {})).toBe(405)
  const large = '1'.padEnd(1_048_577)
  expect(await statusOf(valid, post(large))).toBe(413)
  const chunked = {
    method: 'POST',
    body: new Blob([large, large]).stream(),
    duplex: 'half',
  } as const
  expect((await fetch(`${await listen(reserve.handle)}?${valid}`, chunked)).status).toBe(413)
  expect(db.prepare('SELECT name FROM sqlite_master').all()).toHaveLength(1)
  expect(await statusOf(valid, post(large.slice(0, -1)))).toBe(200)
})

it('hides the keywords of DTM in a result', async () => {
  const echo = branch(node, 'echo', { database: shelf(node).database, run: (input) => input })
  const response = await echo.fetch(
    new Request(
      'http://127.0.0.1/?gid=a&branch_id=01&trans_type=saga&op=action',
      post('"FAILURE ONGOING"'),
    ),
  )
  const text = await response.text()
  expect(text).not.toMatch(/FAILURE|ONGOING/)
  expect(JSON.parse(text)).toBe('FAILURE ONGOING')
})

it('maps responses, reuses connections, and shows no secret', async () => {
  const sockets: unknown[] = []
  const url = await listen(async (request, response) => {
    sockets.push(request.socket)
    const [status, body] = (await json(request)) as [number, unknown]
    if (status === 0) return void response.destroy()
    const quoted = { message: `${request.url} ${request.headers.authorization}` }
    response
      .writeHead(status, { location: '/' })
      .end(JSON.stringify(body === 'large' ? 'x'.repeat(1_048_576) : (body ?? quoted)))
  })
  const remote = remoteBranch(`${url}/x?k=hush1`, {
    headers: async () => ({ Authorization: 'Key hush2' }),
  })
  const send = (...input: unknown[]) =>
    caller(node, remote, 'tcc', { coordinatorUrl: `${url}/hush3` })('try', 'a', input).catch(
      (error: unknown) => error,
    )
  expect(await send(200, 'held')).toEqual({ status: 'done', result: 'held' })
  expect(await send(200, { dtm_result: 'FAILURE' })).toMatchObject({ status: 'refused' })
  expect(await send(200, { dtm_result: 'ONGOING' })).toEqual({ status: 'ongoing' })
  expect(await send(425)).toEqual({ status: 'ongoing' })
  for (const status of [201, 307, 500, 0])
    expect(await send(status)).toMatchObject({ outcome: 'unknown' })
  expect(sockets).toHaveLength(8)
  expect(new Set(sockets).size).toBeLessThan(8)
  expect(await send(200, 'large')).toMatchObject({ outcome: 'unknown' })
  expect(await send(200, 'x'.repeat(1_048_576))).toMatchObject({ outcome: 'invalid' })
  expect(
    inspect([remote, remote.addressOf('tcc', 'try'), await send(409), await send(500)]),
  ).not.toContain('hush')
})

it('registers a joined branch before it calls it, and fails with it', async () => {
  const [outer, inner] = [shelf(node, 'outer'), shelf(node, 'inner')]
  const url = `${await listen(inner.reserve.handle)}/`
  const registered: unknown[] = []
  let status = 200
  const coordinator = await listen(async (request, response) => {
    registered.push([request.url, await json(request), inner.read()[0]])
    response.writeHead(status).end()
  })
  const middle = branch(node, 'middle', {
    database: outer.database,
    try(units: number, { join }) {
      outer.move(-1)
      void join(remoteBranch(url), units)
    },
    confirm() {},
    cancel() {},
  })
  const send = caller(node, remoteBranch(middle), 'tcc', { coordinatorUrl: `${coordinator}/s` })
  for (const _ of [1, 2]) expect(await send('try', 'a', 2)).toEqual({ status: 'done' })
  expect(registered).toEqual([
    [
      '/s/registerBranch',
      { gid: 'a', trans_type: 'tcc', branch_id: '0101', data: '2', confirm: url, cancel: url },
      10,
    ],
  ])
  expect(await send('try', 'b', 20)).toEqual({ status: 'refused', reason: 'sold out' })
  status = 409
  expect(await send('try', 'c', 1)).toMatchObject({ status: 'refused' })
  await expect(caller(node, remoteBranch(middle))('try', 'd', 1)).rejects.toThrow('option joins')
  expect([outer.read()[0], inner.read()[0]]).toEqual([9, 8])
})
