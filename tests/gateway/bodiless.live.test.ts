/**
 * A request without a body bypasses the client of `node:http`. Whatever an endpoint answers, the client of the gateway must
 * get what it gets for a request with a body. `HOLDFAST_SEEDS` sets the number of mutated responses.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { createHash, randomBytes } from 'node:crypto'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { expect, it, onTestFinished } from 'vitest'
import { parserLibrary } from '../../src/runtime/nodejs/http/bodiless/response-parser.ts'
import { ask, backend, front, holding, mutations, until } from './fixture.ts'

const ok = 'HTTP/1.1 200 OK\r\n'
const short = 'Content-Length: 2\r\n\r\nab'
const chunked = 'Transfer-Encoding: chunked\r\n\r\n1;a=b\r\na\r\n1\r\nb\r\n0\r\n'
const twice = (name: string) => `${name}: 1\r\n${name.toUpperCase()}: 2\r\n`
const repeated = `age authorization cookie content-type etag expires from host if-modified-since if-unmodified-since
  last-modified location max-forwards referer retry-after server set-cookie user-agent vary constructor __proto__`
const responses = [
  ok + short,
  `${ok}${chunked}\r\n`,
  `${ok}${chunked}Digest: a\r\nDigest: b\r\n\r\n`,
  `${ok}\r\nuntil the connection ends`,
  `HTTP/1.0 404 Not Found\r\n${short}`,
  `HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 100 Continue\r\n\r\n${ok}${short}`,
  'HTTP/1.1 204 No Content\r\nA: \xe9 \r\nB:\r\n\r\n',
  'HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n',
  'HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n',
  `HTTP/1.1 600 Odd\r\n${short}`,
  `${ok}Connection: close, a\r\nA: private\r\n${short}`,
  `${ok}Content-Length: 3\r\n\r\nab`,
  `${ok}Content-Length: 1\r\n${short}`,
  `${ok}Content-Length: 2\r\n${chunked}\r\n`,
  `${ok}Transfer-Encoding: gzip\r\n\r\nab`,
  `${ok}${short}${ok}Content-Length: 6\r\n\r\nsecret`,
  `${ok}${short}rest`,
]
const long = [
  ok + repeated.split(/\s+/).map(twice).join('') + short,
  `${ok}A: ${'b'.repeat(20_000)}\r\n${short}`,
]

async function outcomeOf(url: string, body?: string): Promise<unknown> {
  const asked = request(url, { method: 'POST', agent: false }).on('error', () => {})
  try {
    const [answer] = await once(asked.end(body), 'response')
    const content = String(await buffer(answer))
    const { date: _, ...headers } = answer.headers
    return { status: answer.statusCode, headers, content, trailers: answer.trailers }
  } catch {
    return 'cut off'
  }
}

it.runIf(/^v(20|22|24)\./.test(process.version))('this release of Node has the parser', () => {
  expect(parserLibrary()).toBeTypeOf('function')
})

it('a tracer that listens to node:http sees forwarded requests without a body', async () => {
  const seen: unknown[] = []
  const listener = ({ request }) => void seen.push(request.path)
  const { url } = await front([await backend((_, response) => response.end())])
  subscribe('http.client.request.start', listener)
  onTestFinished(() => void unsubscribe('http.client.request.start', listener))
  await ask(`${url}/traced`)
  // That of the test, and that of the gateway.
  expect(seen).toEqual(['/traced', '/traced'])
})

it('every response has the same outcome with and without a request body', async () => {
  let next: string | Buffer = ''
  let closed: Promise<unknown> | undefined
  const endpoint = await backend((asked) => {
    closed = new Promise((resolve) => asked.socket.on('close', resolve))
    const bytes = typeof next === 'string' ? Buffer.from(next, 'latin1') : next
    asked.resume().on('end', () => asked.socket.end(bytes))
  })
  const { url } = await front([endpoint])
  const mutated = mutations(responses, Number(process.env.HOLDFAST_SEEDS ?? 60))
  for (next of [...responses, ...long, ...mutated]) {
    // The endpoint closes without notice, and a request that meets such a connection fails.
    const settled = async (body?: string) => {
      const outcome = await outcomeOf(url, body)
      await closed
      return outcome
    }
    expect(await settled(), JSON.stringify(String(next))).toEqual(await settled('a'))
  }
})

it('requests with and without a body take turns on one connection', async () => {
  const content = randomBytes(4_000_000).toString('hex')
  const digest = (text: string) => createHash('sha1').update(text).digest('hex')
  const sockets = new Set<Socket>()
  const endpoint = await backend((asked, response) => {
    sockets.add(asked.socket)
    const body = asked.url === '/long' ? content : asked.url
    response.setHeader('content-length', body.length)
    asked.resume().on('end', () => response.end(body))
  })
  const { url } = await front([endpoint])
  for (const body of [undefined, 'a', undefined]) {
    expect(digest((await ask(`${url}/long`, body)).body)).toBe(digest(content))
    expect((await ask(`${url}/short`, body)).body).toBe('/short')
    expect(
      (await ask(`${url}/head`, undefined, { method: 'HEAD' })).headers['content-length'],
    ).toBe('5')
  }
  // A pause of the machine can let an idle connection expire.
  expect(sockets.size).toBeLessThan(4)
})

it.each([`${ok}Content-Length: 6\r\n\r\nsecret`, 'HT', 'rest'])(
  'a connection on which %j follows a response is not used again',
  async (excess) => {
    const sockets = new Set<Socket>()
    const server = createServer(({ socket }) => {
      sockets.add(socket)
      socket.write(ok + short + excess)
    })
    const { url } = await front([await backend(server)])
    for (const _ of [1, 2]) expect((await ask(url)).body).toBe('ab')
    expect(sockets.size).toBe(2)
  },
)

it('a failure on a pooled connection is reported in the async context of its own request', async () => {
  const storage = new AsyncLocalStorage<unknown>()
  const reported: unknown[] = []
  const { address, next } = await holding()
  const { url } = await front([address], { attemptsMax: 1 }, {}, [
    {
      span: (_, { attributes }, work) => storage.run(attributes?.['url.path'], work, { set() {} }),
      event: (name) => void (name === 'gatewayUpstreamFailed' && reported.push(storage.getStore())),
    },
  ])
  await Promise.all([ask(`${url}/first`), next().then((response) => response.end())])
  await Promise.all([ask(`${url}/second`), next().then((response) => response.destroy())])
  await until(() => reported.length > 0)
  expect(reported).toEqual(['/second'])
})
