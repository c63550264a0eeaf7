/** The protocol endpoints, called by clients that know nothing of Holdfast but the descriptions that it serves. */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { createFileRegistry, type DescService, fromBinary } from '@bufbuild/protobuf'
import { FileDescriptorProtoSchema, file_google_protobuf_struct } from '@bufbuild/protobuf/wkt'
import { Code, createClient } from '@connectrpc/connect'
import { createConnectTransport } from '@connectrpc/connect-node'
import { credentials, loadPackageDefinition, status } from '@grpc/grpc-js'
import { loadSync, type PackageDefinition } from '@grpc/proto-loader'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { limiter, tokenBucket } from '../../../../src/api/resilience.ts'
import {
  type Call,
  discovery,
  procedure,
  type ServiceRoute,
  serve,
  service,
  streamOf,
} from '../../../../src/api/services.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { front, mutations, sendRequest, until } from './fixture.ts'

const Order = z.object({
  user: z.string().min(1).describe('<script>'),
  items: z.array(z.object({ sku: z.string(), count: z.int() })),
  weights: z.array(z.number()),
  gift: z.boolean(),
  note: z.string().nullable(),
  tip: z.int().optional(),
  extra: z.union([z.string(), z.number()]).optional(),
})
const shop = service('shop', {
  procedures: {
    place: procedure({ input: Order, output: Order }),
    act: procedure({ input: z.string(), output: z.string().min(1) }),
    count: procedure({ input: z.int(), output: streamOf(z.int()) }),
    wipe: procedure(),
  },
})
const json = { 'content-type': 'application/json' }
const order = { user: 'ada', items: [{ sku: 'söap', count: 2 ** 40 }], weights: [0.5, 2] }

async function endpoints(route: Partial<ServiceRoute> = {}) {
  const orders: unknown[] = []
  const calls: Call[] = []
  const made = await front([], {}, (node) => {
    serve(
      node,
      shop,
      {
        place(given) {
          orders.push(given)
          return given
        },
        async act(what, call) {
          calls.push(call)
          if (what === 'throw') throw new Error('db-7.internal')
          if (what === 'hang') await once(call.signal, 'abort')
          return what === 'refuse' ? refuse('sold out') : what
        },
        async *count(to) {
          for (let number = 1; number <= Math.abs(to); number++) yield number
          if (to < 0) throw refuse('no more')
        },
        wipe: () => void orders.push('wiped'),
      },
      { ttlMs: 600_000 },
    )
    const all = { service: shop, doors: ['http', 'connect', 'grpc'], timeoutMs: 600_000 } as const
    return { routes: [{ ...all, procedures: ['place', 'act', 'count'], ...route }] }
  })
  for await (const found of discovery(made.node, 'shop').watch()) if (found.length > 0) break
  const file = join(made.folder, 'shop.proto')
  writeFileSync(file, (await sendRequest(`${made.url}/shop.v1.proto`)).body)
  const definition = loadSync(file, { longs: Number })
  const { Shop } = Object(loadPackageDefinition(definition)).shop.v1
  const grpc = new Shop(made.gateway.address, credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
  })
  onTestFinished(() => grpc.close())
  const post = (path: string, body: unknown, headers = {}) =>
    sendRequest(made.url + path, JSON.stringify(body), { headers: { ...json, ...headers } })
  const unary = (name: string, ...given: unknown[]) => promisify(grpc[name]).call(grpc, ...given)
  return { ...made, orders, calls, definition, grpc, post, unary }
}

it('RP-10: @grpc/grpc-js calls, reads a stream, and cancels', async () => {
  const { grpc, unary, orders, calls, inFlight } = await endpoints()
  const full = { ...order, gift: true, note: '', tip: 0, extra: { numberValue: 7 } }
  expect(await unary('Place', full)).toEqual(full)
  await unary('Place', { user: 'bo' })
  expect(orders).toEqual([
    { ...full, extra: 7 },
    { user: 'bo', items: [], weights: [], gift: false, note: null },
  ])
  const rounded = unary('Place', { user: 'bo', tip: '9007199254740993' })
  await expect(rounded).rejects.toMatchObject({ code: status.INVALID_ARGUMENT })
  expect(await grpc.Count({ value: 2 }).toArray()).toEqual([{ value: 1 }, { value: 2 }])
  await expect(grpc.Count({ value: -1 }).toArray()).rejects.toThrow('no more')
  const hanging = grpc.Act({ value: 'hang' }, { deadline: Date.now() + 300_000 }, () => {})
  await until(() => calls.length > 0)
  expect(calls[0]?.remainingMs()).toBeLessThan(400_000)
  hanging.cancel()
  await until(() => calls[0]?.signal.aborted && inFlight() === 0)
})

function describedBy(definition: PackageDefinition) {
  // The descriptor that protobuf.js makes of the served text, with the full names that protoc would write.
  const [bytes] = Object(definition['shop.v1.ActRequest']).fileDescriptorProtos
  const file = fromBinary(FileDescriptorProtoSchema, bytes)
  const full = (name: string) =>
    `.${name.includes('.') ? name.replace(/^\./, '') : `shop.v1.${name}`}`
  file.dependency = ['google/protobuf/struct.proto']
  for (const field of file.messageType.flatMap((message) => message.field)) {
    field.jsonName = field.name
    if (field.typeName) field.typeName = full(field.typeName)
  }
  return createFileRegistry(file, () => file_google_protobuf_struct).getService('shop.v1.Shop')
}

it('RP-10: Connect calls in both formats and both versions of HTTP', async () => {
  const { url, definition } = await endpoints()
  const described = describedBy(definition)
  for (const httpVersion of ['1.1', '2'] as const) {
    for (const useBinaryFormat of [true, false]) {
      const transport = createConnectTransport({ baseUrl: url, httpVersion, useBinaryFormat })
      const client = Object(createClient(described as DescService, transport))
      const sent = { ...order, items: [{ sku: 'soap', count: 3n }] }
      expect(await client.place(sent)).toMatchObject(sent)
      await expect(client.act({ value: 'refuse' })).rejects.toMatchObject({
        code: Code.FailedPrecondition,
      })
      const counted = []
      for await (const { value } of client.count({ value: 2n })) counted.push(value)
      expect(counted).toEqual([1n, 2n])
    }
  }
})

it('RP-10: a caller over the limit gets the code of its own protocol', async () => {
  const { url, definition, unary, gateway, node } = await endpoints()
  const rate = tokenBucket({ count: 1, everyMs: 86_400_000 })
  const once = limiter(node, 'calls', { rate, outage: 'allow' })
  await gateway.reload([
    { service: shop, procedures: ['act', 'count'], doors: ['grpc', 'connect'], limiter: once },
  ])
  await unary('Act', { value: 'first' })
  const overGrpc = await unary('Act', { value: 'a' }).catch((error: unknown) => error)
  expect([overGrpc.code, overGrpc.metadata.get('holdfast-outcome')]).toEqual([
    status.RESOURCE_EXHAUSTED,
    ['not-applied'],
  ])
  await expect(unary('Place', { user: 'bo' })).rejects.toMatchObject({ code: status.UNIMPLEMENTED })
  const transport = createConnectTransport({ baseUrl: url, httpVersion: '1.1' })
  const client = Object(createClient(describedBy(definition) as DescService, transport))
  for (const call of [
    () => client.act({ value: 'a' }),
    () => client.count({ value: 1n })[Symbol.asyncIterator]().next(),
  ]) {
    const error = await call().catch((thrown: unknown) => thrown)
    expect([error.code, error.metadata.get('holdfast-outcome')]).toEqual([
      Code.ResourceExhausted,
      expect.stringContaining('not-applied'),
    ])
  }
})

it('SC-1: origins and cors admit pages, and a failed call is reported', async () => {
  const origin = 'https://app.example'
  const { post, gateway, failures } = await endpoints({ origins: ['*'] })
  expect((await post('/shop/v1/act', 'a', { origin })).status).toBe(200)
  await gateway.reload([{ service: shop, procedures: ['act'], cors: { origins: [origin] } }])
  expect(await post('/shop/v1/act', 'a', { origin })).toMatchObject({
    status: 200,
    headers: { 'access-control-allow-origin': origin },
  })
  expect((await post('/shop/v1/act', 'a', { origin: 'https://other.example' })).status).toBe(403)
  await post('/shop/v1/act', 'throw')
  expect(failures).toMatchObject([{ route: '/shop/v1/act', service: 'shop' }])
})

it('RP-10: curl calls, and reads a stream', async ({ skip }) => {
  const run = promisify(execFile)
  const { stdout: features } = await run('curl', ['--version']).catch(() => ({ stdout: '' }))
  if (!features.includes('HTTP2')) skip('curl with HTTP/2 is not installed')
  const { url } = await endpoints()
  for (const version of ['--http1.1', '--http2', '--http2-prior-knowledge']) {
    const flags = ['-sS', '--noproxy', '*', version, '-H', 'content-type: application/json', '-d']
    expect((await run('curl', [...flags, '"hello"', `${url}/shop/v1/act`])).stdout).toBe('"hello"')
    const { stdout } = await run('curl', [...flags, '-1', `${url}/shop/v1/count`])
    expect(stdout).toMatch(/^{"item":1}\n{"problem":.*no more.*}\n$/)
  }
})

it('each failure says whether it happened, and nothing of the inside', async () => {
  const { post, unary, node } = await endpoints()
  async function expectFailure(value: string, http: number, grpc: status, outcome: string) {
    const { body } = await post('/shop/v1/act', value)
    expect(JSON.parse(body)).toMatchObject({ status: http, outcome })
    const { code, details, metadata } = await unary('Act', { value }).catch((error: Error) => error)
    expect([code, ...metadata.get('holdfast-outcome')]).toEqual([grpc, outcome])
    expect(body + details).not.toMatch(/db-7|127\.0/)
  }
  await expectFailure('refuse', 409, status.FAILED_PRECONDITION, 'not-applied')
  await expectFailure('throw', 504, status.UNKNOWN, 'unknown')
  // It was applied, and its output fails the schema.
  await expectFailure('', 504, status.UNKNOWN, 'unknown')
  expect((await post('/shop/v1/act', 7)).status).toBe(400)
  expect((await post('/shop/v1/act', 'x'.repeat(2 ** 21))).status).toBe(413)
  await node.findPart('client', 'shop')?.stop()
  await expectFailure('late', 503, status.UNAVAILABLE, 'not-applied')
})

it('SC-3: what the route does not name is closed: procedures, doors and web pages', async () => {
  const { url, post, orders, calls } = await endpoints({
    doors: ['http', 'grpc'],
    origins: ['https://shop.example'],
  })
  for (const path of ['/shop/v1/wipe', '/shop/v1/constructor', '/shop.v1.Shop/Wipe']) {
    expect((await post(path, {})).status).toBe(404)
  }
  expect((await post('/shop.v1.Shop/Act', { value: 'a' })).status).toBe(415)
  expect((await post('/shop/v1/act', 'a', { 'content-type': 'text/plain' })).status).toBe(415)
  expect((await post('/shop/v1/act', 'a', { origin: url })).status).toBe(403)
  expect((await sendRequest(`${url}/shop/v1/act`)).status).toBe(405)
  expect([orders, calls]).toEqual([[], []])
  expect((await post('/shop/v1/act', 'a', { origin: 'https://shop.example' })).status).toBe(200)
  for (const path of ['/openapi', '/openapi.json', '/shop.v1.proto']) {
    const { body } = await sendRequest(url + path)
    expect(body).toContain('weights')
    expect(body).not.toMatch(path === '/openapi' ? /wipe|<script/ : /wipe/i)
  }
  // Clients have compiled this number in.
  expect((await sendRequest(`${url}/shop.v1.proto`)).body).toContain('string user = 345785;')
})

it('mutated inputs are answered, and none that fails its schema reaches the handler', async () => {
  const { url, orders, definition, inFlight } = await endpoints()
  const whole = { ...order, gift: true, note: 'a' }
  const binary = Object(definition['shop.v1.Shop']).Place.requestSerialize(whole).toString('latin1')
  const text = Buffer.from(JSON.stringify(whole)).toString('latin1')
  const statuses = new Set<unknown>()
  for (const [path, type, original] of [
    ['/shop/v1/place', 'json', text],
    ['/shop.v1.Shop/Place', 'json', text],
    ['/shop.v1.Shop/Place', 'proto', binary],
    ['/shop.v1.Shop/Place', 'grpc', `\0\0\0\0${String.fromCharCode(binary.length)}${binary}`],
  ]) {
    for (const bytes of await mutations([original], 80)) {
      const response = await sendRequest(url + path, bytes, {
        headers: { 'content-type': `application/${type}` },
      })
      if (type === 'json') statuses.add(response.status)
    }
  }
  expect(statuses).toEqual(new Set([200, 400]))
  for (const one of orders) Order.parse(one)
  await until(() => inFlight() === 0)
})
