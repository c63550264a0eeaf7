/** Health checks, reflection, gzip, headers and keys of protocol endpoints. */
import { gzipSync } from 'node:zlib'
import { expect, it } from 'vitest'
import { z } from 'zod'
import {
  procedure,
  type ServiceRoute,
  serve,
  service,
  streamOf,
} from '../../../../src/api/services.ts'
import { front, sendRequest, until } from './fixture.ts'
import {
  grpcClient,
  grpcServer,
  healthCheck,
  notServing,
  serving,
  stringField,
} from './grpc-fixture.ts'

const shop = service('shop', {
  procedures: {
    headers: procedure({ output: z.string() }),
    apply: procedure({ input: z.object({ id: z.string() }), ordered: true }),
    list: procedure({ output: streamOf(z.int()) }),
  },
})
const route: ServiceRoute = {
  service: shop,
  procedures: ['headers', 'apply', 'list'],
  doors: ['http', 'connect', 'grpc'],
  headers: ['X-Tenant'],
  key: (input, { procedure }) => (procedure === 'apply' ? Object(input).id : undefined),
  timeoutMs: 600_000,
}
const named = stringField(1, 'shop.v1.Shop')

async function endpoints() {
  const made = await front([], {}, { routes: [route, { path: '/*', to: 'web' }] })
  const { call, stream } = grpcClient(made.url, { 'grpc.default_compression_algorithm': 2 })
  async function start() {
    const running = serve(
      made.node,
      shop,
      {
        headers: (_, { headers }) => JSON.stringify(headers),
        apply() {},
        async *list() {
          yield 1
          throw new Error('a bug')
        },
      },
      { ttlMs: 600_000 },
    )
    await until(async () => (await call(healthCheck, named)) === serving)
    return running
  }
  const post = (path: string, body: string | Buffer, headers = {}) =>
    sendRequest(made.url + path, body, {
      headers: { 'content-type': 'application/json', ...headers },
    })
  return { ...made, call, stream, start, post }
}

it('health follows the processes of a service, a reload and the shutdown', async () => {
  const { call, stream, start, gateway } = await endpoints()
  const watch = (message: string) => {
    const statuses = stream('/grpc.health.v1.Health/Watch').end(message)[Symbol.asyncIterator]()
    return async () => (await statuses.next()).value
  }
  expect(await call(healthCheck)).toBe(serving)
  expect(await call(healthCheck, stringField(1, 'shop'))).toBe('NOT_FOUND')
  const [all, one] = [watch(''), watch(named)]
  expect([await all(), await one()]).toEqual([serving, notServing])
  await start()
  expect(await one()).toBe(serving)
  await gateway.reload([{ path: '/*', to: 'web' }])
  expect(await one()).toBe('\b\x03')
  await gateway.stop({ drainMs: 600_000 })
  expect([await all(), await all(), await one()]).toEqual([notServing, undefined, undefined])
})

it('a proxy route to gRPC servers keeps the paths of the standard services', async () => {
  const { call, gateway, list } = await endpoints()
  list([await grpcServer({ [healthCheck]: (_, done) => done(null, 'theirs') })])
  await gateway.reload([route, { path: '/*', to: 'web', protocol: 'http/2' }])
  expect(await call(healthCheck)).toBe('theirs')
})

it.each(['v1', 'v1alpha'])(
  'reflection %s describes what is exposed, and ends with the gateway',
  async (version) => {
    const { stream, gateway } = await endpoints()
    await gateway.reload([{ ...route, procedures: ['apply'] }])
    const info = stream(`/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`)
    const answers = info[Symbol.asyncIterator]()
    async function ask(number: number, text: string) {
      info.write(stringField(number, text))
      return (await answers.next()).value
    }
    expect(await ask(7, '')).toContain(named)
    expect(await ask(4, 'shop.v1.Shop.Apply')).toMatch(/ApplyRequest.*ListValue/s)
    expect(await ask(3, 'shop.v1.proto')).toContain('ApplyRequest')
    expect(await ask(4, 'shop.v1.Shop.Headers')).toContain('not found')
    await gateway.stop({ drainMs: 600_000 })
    expect((await answers.next()).done).toBe(true)
  },
)

it('a handler gets only the listed headers, and an ordered call its key', async () => {
  const { call, post, start, gateway, events } = await endpoints()
  await start()
  const sent = { 'x-tenant': 'a', 'x-other': 'b', authorization: 'c' }
  expect(await call('/shop.v1.Shop/Headers', '', sent)).toContain('{"x-tenant":"a"}')
  expect(JSON.parse((await post('/shop/v1/headers', '', sent)).body)).toBe('{"x-tenant":"a"}')
  expect((await post('/shop/v1/headers', '', { 'x-tenant': 'a'.repeat(9_000) })).status).toBe(400)
  expect((await post('/shop/v1/apply', '{"id":"7"}')).status).toBe(200)
  expect((await post('/shop/v1/apply', '{"id":""}')).status).toBe(400)
  const { proxy, revoke } = Proxy.revocable({}, {})
  revoke()
  for (const thrown of [new Error('a bug'), undefined, proxy]) {
    await gateway.reload([
      {
        ...route,
        key() {
          throw thrown
        },
      },
    ])
    expect(JSON.parse((await post('/shop/v1/apply', '{"id":"7"}')).body)).toMatchObject({
      status: 500,
      outcome: 'not-applied',
    })
  }
  expect(events).toContain('callFailed')
  for (const wrong of [{ headers: 'a' }, { headers: ['x-*'] }, { key: 'id' }]) {
    await expect(gateway.reload([{ ...route, ...wrong } as never])).rejects.toMatchObject({
      code: 'invalid-argument',
    })
  }
})

it('accepts gzip up to the expanded size of an input', async () => {
  const { call, post, start } = await endpoints()
  await start()
  const large = ' '.repeat(2 ** 21)
  expect(await call('/shop.v1.Shop/Headers', large)).toBe('RESOURCE_EXHAUSTED')
  const valid = gzipSync('{"id":"7"}')
  for (const [path, tooLarge] of Object.entries({
    '/shop/v1/apply': 413,
    '/shop.v1.Shop/Apply': 429,
  })) {
    const statuses = []
    for (const body of [valid, valid.subarray(0, -4), gzipSync(large)]) {
      statuses.push((await post(path, body, { 'content-encoding': 'gzip' })).status)
    }
    expect(statuses).toEqual([200, 400, tooLarge])
  }
})

it('reports a stream that breaks', async () => {
  const { post, start, failures } = await endpoints()
  await start()
  expect((await post('/shop/v1/list', '')).status).toBe(200)
  expect(failures).toMatchObject([{ route: '/shop/v1/list' }])
})
