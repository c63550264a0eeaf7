/** Runs the recipes of the guide, as they are printed, against real servers. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { create, createFileRegistry } from '@bufbuild/protobuf'
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt'
import { Code, ConnectError, createClient } from '@connectrpc/connect'
import { connectNodeAdapter, createConnectTransport } from '@connectrpc/connect-node'
import * as grpc from '@grpc/grpc-js'
import axios from 'axios'
import { expect, it, onTestFinished, vi } from 'vitest'
import { UnavailableError } from '../../../../src/core/errors/application-errors.ts'
import { read } from '../../../docs/samples.ts'
import { backend } from '../gateway/fixture.ts'
import { grpcServer as rawGrpcServer } from '../gateway/grpc-fixture.ts'
import { refusing, upstreamTo } from './fixture.ts'

const file = create(FileDescriptorProtoSchema, {
  name: 'users.proto',
  syntax: 'proto3',
  messageType: [{ name: 'User', field: [{ name: 'id', jsonName: 'id', number: 1, type: 9 }] }],
  service: [{ name: 'Users', method: [{ name: 'Get', inputType: '.User', outputType: '.User' }] }],
})
const Users = createFileRegistry(file, () => undefined).getService('Users')
const encode = (value: object) => Buffer.from(JSON.stringify(value))
const UsersClient = grpc.makeClientConstructor(
  { get: { path: '/Users/Get', requestSerialize: encode, responseDeserialize: JSON.parse } },
  'Users',
)

function recipe(heading: string, users: object) {
  const code = read('docs/guides/services/upstream.md')
    .split(`## ${heading}\n`)[1]
    .split(/```(?:js)?/)[1]
    .replace(/^import .*/gm, '')
  const scope = {
    users,
    axios,
    Users,
    UsersClient: class extends UsersClient {
      constructor(...given) {
        super(...given)
        onTestFinished(() => this.close())
      }
    },
    createClient,
    createConnectTransport,
    credentials: grpc.credentials,
    Metadata: grpc.Metadata,
    UnavailableError,
  }
  return new Function(...Object.keys(scope), `${code}; return getUser`)(...Object.values(scope))
}

type CodeOf = (id: string) => Code | 0

const http = (codeOf: CodeOf) =>
  backend(({ url }, response) => {
    const id = url.split('/')[2]
    response
      .writeHead({ 0: 200, [Code.NotFound]: 404, [Code.Internal]: 500 }[codeOf(id)])
      .end(encode({ id }))
  })
const connect = (codeOf: CodeOf) =>
  backend(
    connectNodeAdapter({
      routes: (router) =>
        router.service(Users, {
          get({ id }) {
            const code = codeOf(id)
            if (code !== 0) throw new ConnectError('no', code)
            return { id }
          },
        }),
    }),
  )
function grpcServer(codeOf: CodeOf): Promise<string> {
  const server = new grpc.Server()
  function get({ request }, done) {
    const code = codeOf(request.id)
    done(code === 0 ? null : { code }, request)
  }
  server.register('/Users/Get', get, encode, JSON.parse, 'unary')
  onTestFinished(() => server.forceShutdown())
  return new Promise((resolve) =>
    server.bindAsync('127.0.0.1:0', grpc.ServerCredentials.createInsecure(), (_, port) =>
      resolve(`127.0.0.1:${port}`),
    ),
  )
}
const axiosInRun = (_, users) => (id: string) =>
  users.run(
    async ({ address, signal }) =>
      (await axios.get(`http://${address}/users/${id}`, { signal, proxy: false })).data,
    { idempotent: true },
  )

it.each([
  ['axios', recipe, http, { response: { status: 404 } }],
  ['axios in run', axiosInRun, http, { response: { status: 404 } }],
  ['grpc-js', recipe, grpcServer, { code: grpc.status.NOT_FOUND }],
  ['Connect', recipe, connect, { name: 'ConnectError', code: Code.NotFound }],
])(
  '%s: failures eject, and "not found" only reaches the caller',
  async (heading, define, serve, notFound) => {
    let missing = 0
    const healthy: CodeOf = (id) => (id === 'missing' && ++missing ? Code.NotFound : 0)
    const bad = [await refusing(), await serve(() => Code.Internal)]
    const { users, named } = upstreamTo([...bad, await serve(healthy), await serve(healthy)], {
      attemptsMax: 2,
    })
    const getUser = define(heading, users)
    for (let call = 0; call < 14; call++)
      await expect(getUser('missing')).rejects.toMatchObject(notFound)
    expect([missing, await getUser('7')]).toMatchObject([14, { id: '7' }])
    expect(new Set(named('endpointEjected').map(({ instance }) => instance))).toEqual(new Set(bad))
    const error = await define(heading, upstreamTo([bad[0]]).users)('7').catch((thrown) => thrown)
    expect(error.outcome ?? error.cause.outcome).toBe('not-applied')
  },
)

it('the global fetch in run: repeats a refused POST, but not one whose redirect is refused', async () => {
  const arrived: string[] = []
  const closing = createServer((_, response) => {
    arrived.push('closing')
    closing.close()
    response.writeHead(303, { location: '/done', connection: 'close' }).end()
  })
  await once(closing.listen(0, '127.0.0.1'), 'listening')
  const other = await backend((_, response) => response.end(String(arrived.push('other'))))
  const post = (first: string) =>
    upstreamTo([first, other], { prefer: ({ address }) => address === first }).users.run(
      ({ address }) => fetch(`http://${address}`, { method: 'POST' }),
    )
  await expect(post(`127.0.0.1:${closing.address().port}`)).rejects.toThrow('fetch failed')
  await post(await refusing())
  expect(arrived).toEqual(['closing', 'other'])
})

it.each([
  'No connection established. Last error: null',
  'No connection established. Last error: Error: connect ECONNREFUSED ADDRESS',
  'Name resolution failed for target dns:ADDRESS',
])('grpc-js: a call is not repeated if its server relays "%s"', async (text) => {
  let arrivals = 0
  const relaying: string = await rawGrpcServer({
    '/Users/Get'(_, done) {
      arrivals += 1
      done({ code: grpc.status.UNAVAILABLE, details: text.replace('ADDRESS', relaying) })
    },
  })
  const { users } = upstreamTo([relaying])
  const client = new UsersClient(relaying, grpc.credentials.createInsecure())
  onTestFinished(() => client.close())
  // Without its response headers, the error cannot be told from one of the channel.
  const get = () =>
    new Promise((_, reject) =>
      client.get({}, (error) => reject(Object.assign(error, { metadata: new grpc.Metadata() }))),
    )
  await expect(users.run(get)).rejects.toMatchObject({ code: grpc.status.UNAVAILABLE })
  const getUser = recipe('grpc-js', { run: (work) => users.run(work) })
  await expect(getUser('7')).rejects.toMatchObject({ code: grpc.status.UNAVAILABLE })
  expect(arrivals).toBe(2)
})

it('grpc-js: a call that is not idempotent goes to another endpoint if it has no connection', async () => {
  const down = (await refusing()).replace('127.0.0.1', 'localhost')
  const { users } = upstreamTo([down, await grpcServer(() => 0)], {
    prefer: ({ address }) => address === down,
  })
  const getUser = recipe('grpc-js', { run: (work) => users.run(work) })
  expect(await getUser('7')).toEqual({ id: '7' })
})

it('grpc-js: the channel to a server that is down keeps reconnecting', async () => {
  let connections = 0
  const resetting = createServer().on('connection', (socket) => {
    connections += 1
    socket.destroy()
  })
  const getUser = recipe('grpc-js', upstreamTo([await backend(resetting)]).users)
  await expect(getUser('7')).rejects.toThrow()
  connections = 0
  // With the default backoff, this takes over a minute.
  await vi.waitUntil(() => connections >= 8, { timeout: 40_000 })
})
